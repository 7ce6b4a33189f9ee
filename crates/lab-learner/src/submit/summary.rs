//! Prints what `swarmlab submit` reports for one exercise: the student's answer, where the answer came from, and
//! whether it passes when run on a fresh cluster.

use classroom::grade::{End, Ran, Replay};
use classroom::sheet::annotation::Annotation;
use classroom::sheet::facts;
use lab::Status;
use lab::report::CheckReport;

use crate::active_lab::homework::candidates::{Origin, Work};
use crate::active_lab::homework::preview::{self, Choice};
use crate::active_lab::homework::transcript;
use lab_runner::answer::doubt::{self, Doubt};
use lab_runner::replay::Replayed;
use lab_runner::report::Paint;
use lab_runner::say;

// ANSI colour codes.
const RED: &str = "31";
const GREEN: &str = "32";
const YELLOW: &str = "33";
const CYAN: &str = "36";

/// Prints the summary of one exercise. `solved` is whether `swarmlab check` has passed for it in the student's lab.
pub fn print(number: usize, choice: &Choice<'_>, work: &Work<'_>, solved: bool) {
    let paint = Paint::stdout();
    let id = &choice.exercise.id;
    let answer = &choice.candidates[0];
    say!("\n{}", paint.bold(&format!("{number}. {}", choice.exercise.title)));

    if answer.commands.is_empty() {
        say!("  (no answer; run `swarmlab start {id}` to start this exercise)");
        if solved {
            say!("  This exercise is marked as solved, but this folder has no recorded commands for it.");
        }
        return;
    }

    for command in &answer.commands {
        let command = command.to_command();
        say!("  {} {}", paint.with(&format!("{}$", command.node), CYAN), command.line.replace('\n', "\n  > "));
        facts::Facts::of(&command).input.iter().for_each(|input| say!("    {input}"));
    }
    print_origin(id, answer.origin, work);
    print_verdict(choice, solved, !gaps(answer.origin, work).is_empty());
}

/// Prints what is known to be missing from an answer before it's replayed.
pub fn print_warnings(choice: &Choice<'_>, work: &Work<'_>) {
    let answer = &choice.candidates[0];
    let mut warnings = gaps(answer.origin, work);
    if answer.commands.is_empty() {
        warnings.push("It has no answer yet.".to_owned());
    } else if answer.origin == Origin::Sheet && work.has_unused_work() {
        warnings.push("Your answer in sheet.md leaves out commands that you typed in the lab.".to_owned());
    }

    for warning in warnings {
        say!("{} `{}`: {warning}", Paint::stdout().with("Warning:", YELLOW), choice.exercise.id);
    }
}

/// Prints one line for each exercise.
pub fn print_table(choices: &[Choice<'_>], work: &[Work<'_>]) {
    let paint = Paint::stdout();
    let width = choices.iter().map(|choice| choice.exercise.id.len()).max().unwrap_or(0);

    say!("\n{}", paint.bold("Summary"));
    for (number, (choice, work)) in (1..).zip(choices.iter().zip(work)) {
        let (standing, colour) = standing(choice, work);
        say!("  {number:>2}  {:width$}  {}", choice.exercise.id, paint.with(&standing, colour));
    }
}

fn standing(choice: &Choice<'_>, work: &Work<'_>) -> (String, &'static str) {
    let verdict = |replayed: &Replayed| doubt::verdict(&replayed.replay.checks);
    let Some(replayed) = choice.replay.as_ref().filter(|replayed| verdict(replayed).total() > 0) else {
        return match work.solved() {
            _ if choice.candidates[0].commands.is_empty() => ("no answer".to_owned(), RED),
            Some(_) => ("solved in your lab, not replayed".to_owned(), YELLOW),
            None => ("answered, not replayed".to_owned(), YELLOW),
        };
    };

    let verdict = verdict(replayed);
    if verdict.failed == 0 {
        return ("solved".to_owned(), GREEN);
    }
    let referral = if replayed.doubt.is_some() { "; your teacher will decide" } else { "" };
    (format!("the replay fails {} of {} checks{referral}", verdict.failed, verdict.total()), RED)
}

/// Says where the answer to exercise `id` comes from, if there was a choice.
fn print_origin(id: &str, origin: Origin, work: &Work<'_>) {
    let attempts = work.attempts.iter().filter(|lines| transcript::has_work(lines)).count();
    match origin {
        Origin::Attempt(number) if attempts > 1 => {
            say!(
                "  This is attempt {number} of {attempts}. To hand in a different attempt, run `swarmlab submit \
                 --attempt {id}=N`."
            );
        }
        Origin::SheetAndNewer => {
            say!(
                "  Your edits in sheet.md were kept, and the commands that you have typed since the last `swarmlab \
                 submit` were added to the answer."
            )
        }
        Origin::Sheet if work.has_unused_work() => {
            say!("  This is the answer that you wrote in sheet.md. It leaves out commands that you typed in the lab.");
            say!(
                "  To hand in the commands that you typed in the lab instead, clear this answer in sheet.md, or run \
                 `swarmlab submit --anew`."
            );
        }
        _ => {}
    }
}

/// Prints the result of the replay, and explains it if it disagrees with the student's lab.
fn print_verdict(choice: &Choice<'_>, solved: bool, has_gaps: bool) {
    let id = &choice.exercise.id;
    let Some(Replayed { replay, .. }) = &choice.replay else { return };
    let difference = difference(choice);

    let replay_passed = print_replay(choice, replay);
    if replay_passed {
        if !solved {
            say!(
                "  `swarmlab check` hasn't passed for this exercise in your lab, but that doesn't matter. Grading \
                 uses a fresh cluster, and your answer just passed on a fresh cluster."
            );
        }
    } else if solved && replay.checks.iter().any(|check| check.status == Status::Fail) {
        say!(
            "  Your lab counted this exercise as solved, but your answer fails on a fresh cluster like the one used \
             for grading."
        );
        say!("  {}", difference.unwrap_or_else(|| likely_cause(choice.candidates[0].origin, replay, has_gaps)));
        say!("  Fix the answer in sheet.md, or run `swarmlab start {id} --fresh` and solve the exercise again.");
    } else if let Some(difference) = difference {
        say!("  {difference} Unless you change that, your teacher will have to decide on the points.");
    }
}

/// Describes the parts of the student's work that couldn't be recorded.
pub fn gaps(origin: Origin, work: &Work<'_>) -> Vec<String> {
    if origin == Origin::Sheet { Vec::new() } else { transcript::gaps(work.recorded(origin)) }
}

/// Describes the first command that behaved differently in the replay than in the lab.
pub fn difference(choice: &Choice<'_>) -> Option<String> {
    let Replayed { replay, doubt } = choice.replay.as_ref()?;
    let difference = doubt.as_ref().and_then(Doubt::difference)?;
    let ran = replay.commands.get(difference.command)?;
    Some(format!("`{}` {}.", ran.command.lines().next().unwrap_or_default(), difference.what))
}

/// Returns what a failing check observed. A `riddle` doesn't say, because the student is meant to discover that value.
pub fn finding<'c>(choice: &Choice<'_>, check: &'c CheckReport) -> Option<&'c str> {
    let is_open = choice.exercise.checks.iter().any(|weighed| weighed.check.id == check.id && !weighed.check.riddle);
    (is_open && check.status == Status::Fail).then_some(&check.seen)
}

/// Prints the result of running an answer on a fresh cluster, and returns whether all checks passed.
fn print_replay(choice: &Choice<'_>, replay: &Replay) -> bool {
    let paint = Paint::stdout();
    let skipped = replay.checks.iter().all(|check| check.status == Status::Skip);
    let skip_reason = if skipped { replay.checks.first().map(|check| &check.seen) } else { None };
    if let Some(reason) = replay.trouble.as_ref().or(skip_reason) {
        say!("  Replay: this machine can't test your answer ({reason}). This doesn't affect your grade.");
        return false;
    }

    let failed: Vec<_> = replay.checks.iter().filter(|check| check.status == Status::Fail).collect();
    let verdict = if failed.is_empty() { paint.with("solved", GREEN) } else { paint.with("not solved", RED) };
    say!("  Replay: {verdict} ({} of {} visible checks pass)", preview::passed(replay), replay.checks.len());

    for check in failed.iter().filter(|check| !check.is_untried()) {
        say!("    fails: {}", check.words);
        if let Some(seen) = finding(choice, check) {
            say!("      found: {seen}");
        }
    }
    failed.is_empty()
}

/// Returns the most likely reason why an answer failed on a fresh cluster although `swarmlab check` passed in the
/// student's lab.
fn likely_cause(origin: Origin, replay: &Replay, has_gaps: bool) -> String {
    // A command that was written into the sheet by hand has no exit code from the lab, so any failure is suspect.
    let is_handwritten = !matches!(origin, Origin::Attempt(_));
    let has_failed = |ran: &&Ran| ran.end != End::Exit(0) && Annotation::of(&ran.command).is_none();
    if is_handwritten && let Some(ran) = replay.commands.iter().find(has_failed) {
        return format!(
            "`{}` failed in the replay: {}",
            ran.command.lines().next().unwrap_or_default(),
            doubt::failure(ran)
        );
    }

    match origin {
        Origin::Sheet | Origin::SheetAndNewer => "The answer in sheet.md differs from what you typed in the lab.",
        Origin::Attempt(_) if has_gaps => "Part of your work wasn't recorded; see the warning above.",
        Origin::Attempt(_) => {
            "One of your later commands may have undone your solution. Your solution may also depend on something \
             that is different on a fresh cluster, such as which node runs a task, or a change that you made outside \
             the lab's shells."
        }
    }
    .to_owned()
}
