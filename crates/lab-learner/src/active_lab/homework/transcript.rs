//! Converts the recording of a student's attempt into commands that the grader can run on a fresh cluster to get the
//! same result.
//!
//! The grader runs one command at a time. Editor sessions are replaced by
//! commands that write the edited files. Ctrl-C and the use of a second terminal are written as annotations, and
//! input, exit codes, pauses, the meaning of IDs and the verdict as facts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use classroom::sheet::Typed;
use classroom::sheet::annotation::{self, Annotation};
use classroom::sheet::facts::{Claim, Facts};
use classroom::sheet::input::{Input, Keys};
use classroom::shell;
use lab::LAB_NODE;
use serde::{Deserialize, Serialize};

use crate::journal::MAX_FILE;
use crate::journal::lookup::Meanings;
use lab_runner::answer::{borrowed, classify, doubt, inventory};

/// The exit codes of a command that was stopped by SIGHUP, SIGINT, SIGQUIT or SIGTSTP.
const INTERRUPTED: [i32; 4] = [129, 130, 131, 148];
const NOT_FOUND: i32 = 127;
/// The grader's time limit for a command whose exit wasn't recorded. An exit is missing if the command is still running
/// or the student closed its terminal.
const UNFINISHED: Duration = Duration::from_secs(10);
/// An overlap between two commands is annotated in the answer only if it lasts at least this long.
const NOTICEABLE: Duration = Duration::from_secs(1);
/// The command that carries the verdict of an attempt that has no other.
const VERDICT: &str = "# checked in the lab";

/// One event of an attempt, usually a command. Release 0.1.0 stored only `node` and `line`, one entry for each line of the shell history.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Line {
    /// The node that the command ran on, or `lab` for the host.
    pub node: String,
    /// The command line. It is empty for a verdict, a change from `outside`, or a `file` that was too large to record.
    pub line: String,
    /// When the command began, as a timestamp from [`crate::journal::now`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<u64>,
    /// When the command ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<u64>,
    /// Its exit code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub status: Option<i32>,
    /// The terminal that it was typed in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shell: Option<String>,
    /// The path of the file that the command writes, if the command stands in for an editor session.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// What its words named.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub meanings: Meanings,
    /// Whether the swarm had converged when it began.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub converged: bool,
    /// What was typed into it. Releases up to 0.3.0 didn't record that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub input: Option<Vec<Input>>,
    /// When the student interrupted it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interrupted: Option<u64>,
    /// The request with which a client on the student's own machine changed the cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outside: Option<String>,
    /// Whether `line` is from the answer to an earlier part, with its facts.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub inherited: bool,
    /// A verdict of the lab. Release 0.3.0 stored it with the command before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub claim: Option<Claim>,
}

impl Line {
    fn may_change(&self) -> bool {
        annotation::is_gap(&self.line) || classify::may_change(&self.line, self.input.as_deref().unwrap_or_default())
    }

    /// Returns when its last input was typed, or else when it began.
    fn last_typed(&self) -> Option<u64> {
        let micros = self.input.iter().flatten().map(|input| u64::try_from(input.after.as_micros()).unwrap_or(0));
        Some(micros.fold(self.at?, u64::saturating_add))
    }
}

/// A command of an answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The command as it goes into the sheet.
    pub typed: Typed,
    /// The index of the recorded line that the command comes from.
    pub source: usize,
    /// Whether the lab counted the exercise as solved after this command.
    pub solves: bool,
}

/// Returns whether an attempt is worth handing in: it's solved, or has a command that isn't read-only.
pub fn has_work(lines: &[Line]) -> bool {
    solved(lines).is_some() || changes_something(lines)
}

/// Returns whether these lines have a command that isn't read-only.
pub fn changes_something(lines: &[Line]) -> bool {
    replayed(lines).iter().any(|(_, line)| line.may_change())
}

/// Returns the verdict with which the lab called an attempt solved.
pub fn solved(lines: &[Line]) -> Option<Claim> {
    lines.iter().rev().filter_map(|line| line.claim).find(|claim| claim.failed == 0)
}

/// Returns a command that only hands in a verdict.
pub fn verdict_alone(claim: Claim) -> Typed {
    let mut facts = Facts::default();
    facts.claim = Some(claim);
    Typed { node: "manager1".to_owned(), line: facts.append_to(VERDICT) }
}

/// Returns warnings about the parts of an attempt that the grader can't reproduce.
pub fn gaps(lines: &[Line]) -> Vec<String> {
    let replayed = replayed(lines);
    let changes: Vec<&Line> = replayed.iter().map(|(_, line)| line).filter(|line| line.may_change()).collect();

    let mut gaps: BTreeSet<String> = changes.iter().copied().filter_map(gap).collect();
    for pair in changes.windows(2).filter(|pair| pair[1].at.is_some() && last_text(pair[0]) > pair[1].at) {
        gaps.insert(format!(
            "You kept typing into `{}` after a change in another terminal, but grading runs one command after the other.",
            pair[0].line
        ));
    }
    if changes.is_empty() && solved(lines).is_some() {
        gaps.insert("The checks pass, but none of your recorded commands changes anything.".to_owned());
    }
    if replayed.len() > lab::limits::ANSWER_COMMANDS {
        gaps.insert(format!("Only your first {} commands are graded.", lab::limits::ANSWER_COMMANDS));
    }
    gaps.into_iter().collect()
}

/// Returns the programs that an attempt's changes took from this machine, and that the grader's machine may lack.
pub fn borrowed_programs(lines: &[Line]) -> BTreeSet<String> {
    let replayed = replayed(lines);
    let changes = replayed.iter().map(|(_, line)| line).filter(|line| line.node != LAB_NODE && line.may_change());
    let programs = changes.flat_map(|line| borrowed::programs(&line.line));
    programs.filter(|program| borrowed::is_installed(program)).collect()
}

/// Returns when a command last got input that may have changed something.
fn last_text(line: &Line) -> Option<u64> {
    let is_harmless = |input: &mut Input| match &input.keys {
        Keys::Text(text) => classify::only_reads(text.trim_matches(char::is_control)),
        _ => false,
    };
    let mut input = line.input.clone()?;
    while input.pop_if(is_harmless).is_some() {}
    Line { input: Some(input), at: line.at, ..Line::default() }.last_typed()
}

fn gap(line: &Line) -> Option<String> {
    if line.outside.is_some() {
        return Some(
            "A Docker client on your own machine changed the cluster. Only the lab's shells are recorded.".to_owned(),
        );
    }
    match &line.file {
        Some(path) if annotation::is_gap(&line.line) => Some(format!(
            "{path} on {} is larger than {} KiB, so it wasn't recorded. Copy the file into the folder that contains \
             sheet.md.",
            line.node,
            MAX_FILE >> 10
        )),
        None if line.input != Some(Vec::new()) && doubt::lacks_input(&line.line, &with_facts(line, None).1) => {
            Some(format!(
                "Some of what you typed into `{}` wasn't recorded. Input that the screen doesn't show never is, because it may be \
             a password. If it isn't a real secret, pass it on the command line.",
                line.line
            ))
        }
        _ => None,
    }
}

/// Converts a recorded attempt into an answer.
pub fn answer(lines: &[Line]) -> Vec<Entry> {
    let replayed = replayed(lines);
    let mut shells: BTreeMap<&str, Shells<'_>> = BTreeMap::new();
    let claim = claim(lines, &replayed);

    let inherited = lines
        .iter()
        .filter(|line| line.inherited)
        .map(|line| Typed { node: line.node.clone(), line: line.line.clone() });
    let mut entries: Vec<Entry> = inherited.map(|typed| Entry { typed, source: 0, solves: false }).collect();
    if let Some(claim) = solved(lines).filter(|_| claim.is_none()) {
        entries.push(Entry { typed: verdict_alone(claim), source: 0, solves: true });
    }

    let mut last_change_at = lines.iter().filter_map(|line| line.at).min();
    for (index, (source, line)) in replayed.iter().enumerate() {
        let typed = |text| Typed { node: line.node.clone(), line: text };

        // If the student changed to another of the node's shells, the replay has to follow.
        if let Some(number) = shells.entry(&line.node).or_default().switch_for(line) {
            entries.push(Entry { typed: typed(annotation::switch_to_shell(number)), source: *source, solves: false });
        }

        let next = replayed.get(index + 1).map(|(_, next)| next);
        let (text, mut facts) = with_facts(line, next);
        if let Some((verdict_index, verdict)) = claim
            && verdict_index == index
        {
            facts.claim = Some(verdict);
        }

        // Record how long the student paused since the last change. That matters only for a command that changes something.
        if line.file.is_none() && line.may_change() {
            facts.pause = last_change_at.zip(line.at).map_or(Duration::ZERO, |(from, to)| between(from, to));
            facts.converged = line.converged;
            last_change_at = line.ended.or(line.at);
        }

        let solves = facts.claim.is_some_and(|claim| claim.failed == 0);
        entries.push(Entry { typed: typed(facts.append_to(&text)), source: *source, solves });
    }
    entries
}

/// Returns a command as it goes into the sheet, and how it ran.
fn with_facts(line: &Line, next: Option<&Line>) -> (String, Facts) {
    let mut text = without_control_characters(line.line.trim());
    let mut facts = Facts::default();
    facts.meanings = line.meanings.clone();
    facts.input = line.input.clone().unwrap_or_default();
    facts.status = line.status;

    if let Some(after) = interruption(line, next) {
        // A shell goes on to the next command of the line if the interrupted one exits normally.
        let went_on = line.interrupted.is_some() && shell::calls(&text).iter().filter(|call| !call.piped).count() > 1;
        facts.status = line.status.filter(|status| went_on && *status == 0);
        text = Annotation::Interrupted(after).append_to(&text);
    }
    (text, facts)
}

/// Returns the verdict to hand in, with the index of the replayed line that it follows. That is the last one that says solved,
/// or else one that no later command has outdated.
fn claim(lines: &[Line], replayed: &[(usize, Line)]) -> Option<(usize, Claim)> {
    let claims = lines.iter().filter_map(|line| Some((line.claim?, line.ended.or(line.at)?)));
    let (claim, time) = claims.max_by_key(|(claim, time)| (claim.failed == 0, *time))?;

    let began = |source: usize| lines[source].at.unwrap_or(0);
    let index = replayed.iter().rposition(|(source, _)| began(*source) <= time)?;
    let is_current = replayed[index + 1..].iter().all(|(_, line)| !line.may_change());
    (claim.failed == 0 || is_current).then_some((index, claim))
}

fn between(from: u64, to: u64) -> Duration {
    Duration::from_micros(to.saturating_sub(from))
}

/// Replaces control characters, because a single one would make the whole sheet unreadable.
fn without_control_characters(text: &str) -> String {
    text.chars().map(|c| if c.is_control() && !matches!(c, '\n' | '\t') { '?' } else { c }).collect()
}

/// Returns how long the grader lets a command run, if it has to interrupt it.
fn interruption(line: &Line, next: Option<&Line>) -> Option<Duration> {
    let began = line.last_typed().filter(|_| line.shell.is_some())?;
    if let Some(interrupted) = line.interrupted {
        return Some(between(began, interrupted));
    }

    let next = next.and_then(|next| next.at);
    let Some(ended) = line.ended else { return Some(UNFINISHED) };
    if line.status.is_some_and(|status| INTERRUPTED.contains(&status)) {
        return Some(between(began, ended));
    }

    // This `docker service` command was still waiting for tasks to start when the student ran the next command in
    // another terminal, probably to fix the service. The grader runs one command at a time, so it must interrupt the
    // first command to reach the second.
    let next = next.filter(|next| between(*next, ended) > NOTICEABLE && line.line.starts_with("docker service"))?;
    Some(between(began, next).min(UNFINISHED))
}

/// Maps the student's terminals on one node to the shells in which the grader runs their commands. Terminals share a
/// shell until one of them changes its directory or variables.
#[derive(Default)]
struct Shells<'a> {
    /// The student's terminals that need a separate shell during grading. The first terminal in the list uses shell 1.
    owners: Vec<&'a str>,
    current: usize,
}

impl<'a> Shells<'a> {
    /// Returns the shell to switch to before this line, if it isn't the current one.
    fn switch_for(&mut self, line: &'a Line) -> Option<usize> {
        let terminal = line.shell.as_deref()?;
        let index = self.owners.iter().position(|owner| *owner == terminal).unwrap_or(self.owners.len());
        if index == self.owners.len() && classify::changes_shell(&line.line) {
            self.owners.push(terminal);
        }

        if index == self.current {
            return None;
        }
        self.current = index;
        Some(index + 1)
    }
}

/// Returns the lines to replay in chronological order, each with its index in the recording.
fn replayed(lines: &[Line]) -> Vec<(usize, Line)> {
    let mut timed: Vec<(u64, usize, Line)> = Vec::new();
    let mut time = 0;
    for (source, line) in join_history(lines) {
        let line = with_text(with_presumed_input(line));
        // A line from the shell history has no timestamp, so it stays after the line recorded before it.
        time = line.at.unwrap_or(time);
        let parts = if line.file.is_some() || line.node == LAB_NODE { vec![line] } else { split_at_editors(line) };
        timed.extend(parts.into_iter().filter(is_replayed).map(|part| (part.at.unwrap_or(time), source, part)));
    }
    timed.sort_by_key(|(time, ..)| *time);
    without_overwritten_saves(timed)
}

/// Keeps only the last version of a file that was saved several times with no command on its node in between. `timed`
/// holds each line with its time and its index in the recording, in chronological order.
fn without_overwritten_saves(timed: Vec<(u64, usize, Line)>) -> Vec<(usize, Line)> {
    // Going backwards, the first version that appears for a node and path is the one to keep. All its lines have the same time.
    let mut last_saved: BTreeMap<(String, String), u64> = BTreeMap::new();
    let mut kept = Vec::new();
    for (time, source, line) in timed.into_iter().rev() {
        if let Some(path) = &line.file {
            let last = *last_saved.entry((line.node.clone(), path.clone())).or_insert(time);
            if time != last {
                continue;
            }
        } else {
            // This command may have read the versions that were saved before it.
            last_saved.retain(|(node, _), _| *node != line.node);
        }
        kept.push((source, line));
    }
    kept.reverse();
    kept
}

/// Gives work that couldn't be recorded an annotation as its command.
fn with_text(line: Line) -> Line {
    let what = match (&line.outside, &line.file) {
        (Some(request), _) => format!("{request}, from outside the lab"),
        (_, Some(path)) if line.line.is_empty() => format!("{}, which is too large", path.escape_debug()),
        _ => return line,
    };
    Line { line: annotation::not_recorded(&what), ..line }
}

/// Reads a command that an earlier release recorded without its input as that release did.
fn with_presumed_input(mut line: Line) -> Line {
    if line.input.is_none() && classify::never_ends(&line.line) {
        line.interrupted = line.ended;
    }
    if line.input.is_none() && line.status == Some(0) && line.line.trim() == "docker swarm unlock" {
        line.input = Some(vec![Input::new(Duration::ZERO, Keys::Value(inventory::UNLOCK_KEY.to_owned()))]);
    }
    line
}

fn is_replayed(line: &Line) -> bool {
    let never_ran = line.status == Some(NOT_FOUND)
        && shell::calls(&line.line).len() == 1
        && line.input.as_ref().is_none_or(Vec::is_empty);
    let only_displays =
        classify::only_displays(&line.line) && (line.line.starts_with("swarmlab") || !line.may_change());
    !line.line.is_empty() && (line.node == LAB_NODE || !never_ran && !only_displays)
}

/// Splits a line such as `cd app && vi a.yml && docker stack deploy ...` into the parts before and after the editor.
/// The second part must sort after the edited files. Those files were recorded when the whole line ended, so the second
/// part gets that end time as its timestamp.
fn split_at_editors(line: Line) -> Vec<Line> {
    let editors: Vec<_> = shell::calls(&line.line).into_iter().filter(classify::edits).collect();
    let (Some(first), Some(last)) = (editors.first(), editors.last()) else { return vec![line] };
    let without_editors = |range| replace_editors(&line.line, range, &editors);
    let after = |text: String| Line { line: text, at: line.ended.or(line.at), ..line.clone() };

    // A loop or a pipeline can't be split, so all of it runs after the edits.
    if first.nested || last.nested || first.piped {
        return vec![after(without_editors(0..line.line.len()))];
    }

    let before = Line {
        line: without_editors(0..first.range.start),
        ended: line.at,
        status: None,
        interrupted: None,
        ..line.clone()
    };
    let mut rest = after(without_editors(first.range.end..line.line.len()));
    if rest.interrupted.take().is_some() || rest.status.is_some_and(|status| INTERRUPTED.contains(&status)) {
        // The duration of the part after the editor is unknown.
        rest.ended = None;
    }
    vec![before, rest]
}

/// Returns the part of `line` in `range`, with `true` in place of each call of an editor.
fn replace_editors(line: &str, range: std::ops::Range<usize>, editors: &[shell::Call]) -> String {
    let mut text = line[range.clone()].to_owned();
    for editor in editors.iter().rev().filter(|editor| range.contains(&editor.range.start)) {
        // In a shell loop, `editor.range` may include a leading keyword such as `do`. Keep the keyword by starting
        // at the editor's name.
        let call = &line[editor.range.clone()];
        let name_offset = editor.words.first().and_then(|word| call.find(word.as_str())).unwrap_or(0);
        let start = editor.range.start + name_offset;
        text.replace_range(start - range.start..editor.range.end - range.start, "true");
    }
    text.trim_matches([' ', '\n', ';', '&', '|']).to_owned()
}

/// Joins the lines of here-documents, which the shell history stores separately.
fn join_history(lines: &[Line]) -> Vec<(usize, Line)> {
    let mut joined: Vec<(usize, Line)> = Vec::new();
    let mut delimiter: Option<String> = None;
    for (source, line) in lines.iter().enumerate().filter(|(_, line)| !line.inherited) {
        match (&delimiter, joined.last_mut()) {
            (Some(end), Some((_, last))) if last.node == line.node && line.at.is_none() => {
                last.line.push_str(&format!("\n{}", line.line));
                if line.line.trim_start_matches('\t') == end {
                    delimiter = None;
                }
            }
            _ => {
                delimiter = here_document(&line.line).filter(|_| line.at.is_none());
                joined.push((source, line.clone()));
            }
        }
    }
    joined
}

/// Returns the delimiter of the here-document that this line starts, if any.
fn here_document(line: &str) -> Option<String> {
    let (_, after) = line.split_once("<<").filter(|(_, after)| !after.starts_with('<'))?;
    let word = after.trim_start_matches(['-', ' ', '\'', '"', '\\']);
    let word: String = word.chars().take_while(|c| c.is_ascii_alphanumeric() || *c == '_').collect();
    (!word.is_empty()).then_some(word)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000;

    /// Returns a command that ran on `manager1` between two times, given in seconds.
    fn ran(terminal: &str, (from, to): (u64, u64), status: i32, line: &str) -> Line {
        let at = Some(from * SECOND);
        let ended = Some(to * SECOND);
        let shell = Some(terminal.to_owned());
        Line { node: "manager1".into(), line: line.into(), at, ended, status: Some(status), shell, ..Line::default() }
    }

    /// Returns a version of a file that was recorded just before `second`.
    fn saved(second: u64, line: &str) -> Line {
        let at = Some(second * SECOND - 1);
        let file = Some("/root/a".to_owned());
        Line { node: "manager1".into(), line: line.into(), at, file, ..Line::default() }
    }

    fn texts(lines: &[Line]) -> Vec<String> {
        answer(lines).into_iter().map(|entry| classroom::sheet::facts::split(&entry.typed.line).0.to_owned()).collect()
    }

    #[test]
    fn legacy_history_is_replayed_without_display_commands() {
        let line = |node: &str, line: &str| Line { node: node.into(), line: line.into(), ..Line::default() };
        let lines = [
            line("manager1", "docker service logs -f web"),
            line("manager1", "cat > a.yml <<'EOF'"),
            line("manager1", "ls"),
            line("manager1", "EOF"),
            line("worker1", "docker swarm leave"),
            line("manager1", "vi a.yml"),
            line("manager1", "swarmlab check"),
        ];
        assert_eq!(texts(&lines), ["cat > a.yml <<'EOF'\nls\nEOF", "docker swarm leave"]);
    }

    #[test]
    fn each_command_gets_the_version_of_a_file_that_it_read() {
        // `ran` takes the shell, the start and end in seconds, the exit code and the command. `saved` takes a time too.
        let lines = [
            ran("a", (1, 9), 0, "cd app && vi a && deploy 2"),
            saved(2, "write 0"),
            saved(3, "write 1"),
            ran("b", (3, 4), 0, "deploy 1"),
            saved(9, "write 2"),
            ran("a", (10, 11), 0, "for f in a; do vi $f; done"),
        ];

        // The first line is split at its editor, and `write 0` is overwritten before any command reads it.
        let expected = [
            "cd app",
            "write 1",
            "# shell 2",
            "deploy 1",
            "write 2",
            "# shell 1",
            "deploy 2",
            "for f in a; do true; done",
        ];
        assert_eq!(texts(&lines), expected);
    }

    #[test]
    fn commands_are_ordered_by_time_and_keep_their_interruptions_and_pauses() {
        // `ran` takes the shell, the start and end in seconds, the exit code and the command.
        let lines = [
            ran("a", (1, 3), 130, "docker service create a"),
            ran("a", (4, 4), 127, "sudo docker service rm a"),
            ran("a", (25, 25), 0, "docker node rm worker1"),
            ran("a", (30, 50), 0, "docker service create b"),
            Line { node: "lab".into(), shell: None, ..ran("", (5, 5), 0, "swarmlab fault kill worker1") },
            ran("b", (34, 34), 0, "docker node update x"),
            Line { ended: None, status: None, ..ran("b", (60, 0), 0, "sleep 999") },
        ];

        // Exit code 130 is Ctrl-C, and 127 is an unknown command. `create b` is cut off when the next command starts.
        let expected = [
            "docker service create a  # Ctrl-C after 2.0 s",
            "swarmlab fault kill worker1",
            "docker node rm worker1",
            "docker service create b  # Ctrl-C after 4.0 s",
            "docker node update x",
            "sleep 999  # Ctrl-C after 10.0 s",
        ];
        assert_eq!(texts(&lines), expected);

        // The pause lasts from the fault at 5 s to `node rm` at 25 s.
        assert_eq!(answer(&lines)[2].typed.line, "docker node rm worker1\n#: exit 0, 20 s later");
    }

    #[test]
    fn a_verdict_without_any_command_is_announced_and_handed_in() {
        let lines = [Line { at: Some(1), claim: Some(Claim::new(2, 0)), ..Line::default() }];
        assert!(has_work(&lines) && gaps(&lines).len() == 1);
        assert_eq!(answer(&lines)[0].typed.line, "# checked in the lab\n#: check passed 2 of 2");
    }

    #[test]
    fn a_later_change_outdates_a_verdict_unless_it_says_solved() {
        let claims = |claim: Claim, later: &str| {
            let check = Line { claim: Some(claim), ..ran("a", (2, 2), 0, "swarmlab check") };
            let entries = answer(&[ran("a", (1, 1), 0, "touch a"), check, ran("a", (3, 3), 0, later)]);
            entries.iter().map(|entry| entry.typed.line.contains("#: check passed")).collect::<Vec<_>>()
        };
        assert_eq!(claims(Claim::new(1, 1), "docker ps"), [true, false]);
        assert_eq!(claims(Claim::new(1, 1), "rm a"), [false, false]);
        assert_eq!(claims(Claim::new(2, 0), "rm a"), [true, false]);
    }
}
