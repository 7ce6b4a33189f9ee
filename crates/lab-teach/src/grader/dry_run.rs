//! Does an assignment as a student would: unpacks the handout in an empty home directory, types the solutions, checks and submits.
//! The submission is then graded. Independent exercises get students of their own, so that they run side by side.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use classroom::assignment::{Edition, Exercise};
use classroom::sheet::{self, Sheet};
use classroom::{Files, archive, shell};
use lab::{LAB_NODE, Status};

use lab_cluster::engine::EngineError;
use lab_runner::assignment::Class;
use lab_runner::error::CliError;
use lab_runner::replay::{Answer, Replayer};
use lab_runner::worker_pool::{self, Jobs};

const STUDENT: &str = "verify";
/// Cleans up once its input ends, which also happens if this process is killed. `$0` is swarmlab, and `$1` the temporary directory.
const JANITOR: &str = r#"read -r _; "$0" stop --discard; rm -rf -- "$1""#;
/// How many of a failed command's last lines are quoted.
const QUOTED_LINES: usize = 12;

/// Why a student wouldn't get an exercise's points, or why that is unknown.
#[derive(Debug, thiserror::Error)]
pub enum Finding {
    /// The exercise wasn't tried.
    #[error("a solution uses a variable or a join token of the set-up, which a student has to look up")]
    NotTried,
    /// One of the student's commands failed with this output.
    #[error("`swarmlab {0}` fails:\n{1}")]
    Command(String, String),
    /// Grading the submission ended like this.
    #[error("the submitted solution doesn't get full marks: {0}")]
    Mark(String),
    /// The student's directory can't be used.
    #[error(transparent)]
    Machine(#[from] CliError),
}

/// Tries the exercises of an edition, and returns each student's first finding by the exercise's ID.
pub fn run(class: &Class, edition: &Edition, replayer: &Replayer<'_>, jobs: Jobs) -> BTreeMap<String, Finding> {
    let recipient = (!class.assignment.choices.is_empty()).then_some(edition.student.as_str());
    let zip = archive::pack(&class.assignment.id, &class.assignment.handout(edition, recipient).0);

    // The parts of a teacher's own lab build on each other.
    let mut groups: BTreeMap<_, Vec<&Exercise>> = BTreeMap::new();
    for exercise in &edition.exercises {
        groups.entry((&exercise.lab.id, exercise.of_book.then_some(&exercise.id))).or_default().push(exercise);
    }
    groups.values_mut().for_each(|group| group.sort_by_key(|exercise| exercise.step().number));

    let try_group = |own: &Vec<&Exercise>| {
        let about = |exercise: &Exercise, finding| (exercise.id.clone(), finding);

        let student = Student::unpack(class, &zip).map_err(|error| about(own[0], error.into()))?;
        own.iter().try_for_each(|exercise| student.solve(exercise).map_err(|finding| about(exercise, finding)))?;
        let sheet = student.submit(edition).map_err(|finding| about(own[0], finding))?;
        own.iter().try_for_each(|exercise| {
            grade(replayer, edition, exercise, &sheet).map_err(|finding| about(exercise, finding))
        })
    };

    let mut findings = BTreeMap::new();
    worker_pool::run_parallel(jobs, &Vec::from_iter(groups.into_values()), try_group, |group, result| {
        group.iter().for_each(|exercise| eprintln!("  {}, as a student", exercise.id));
        findings.extend(result.err());
    });
    findings
}

fn grade(replayer: &Replayer<'_>, edition: &Edition, exercise: &Exercise, sheet: &Sheet) -> Result<(), Finding> {
    let commands = sheet.answers.get(&exercise.id).map(Vec::as_slice).unwrap_or_default();
    let fixtures = edition.fixtures.get(&exercise.lab.id);
    let (replayed, _) = replayer.replay(&Answer { exercise, fixtures, commands, files: &Files::new() });

    let failed = replayed.replay.checks.iter().find(|check| check.status == Status::Fail);
    let doubt = replayed.doubt.map(|doubt| doubt.describe(commands));
    let reason = replayed.replay.trouble.or(doubt).or(failed.map(|check| check.words.clone()));
    reason.map_or(Ok(()), |reason| Err(Finding::Mark(reason)))
}

/// Returns whether a solution can be typed as it stands.
fn is_self_contained(exercise: &Exercise) -> bool {
    let solution = &exercise.step().solution;
    let saved = exercise
        .before()
        .into_iter()
        .flat_map(|step| step.commands_to_run())
        .filter_map(|command| command.save.as_ref());
    let inherited = saved.filter(|name| solution.iter().all(|command| command.save.as_ref() != Some(name)));

    let mut needles =
        inherited.flat_map(|name| [format!("${name}"), format!("${{{name}")]).chain(["SWMTKN-1-".to_owned()]);
    needles.all(|needle| solution.iter().all(|command| !command.line.contains(&needle)))
}

struct Student<'c> {
    class: &'c Class,
    folder: PathBuf,
    program: PathBuf,
    env: Vec<(&'static str, PathBuf)>,
    janitor: Child,
}

impl<'c> Student<'c> {
    fn unpack(class: &'c Class, zip: &[u8]) -> Result<Self, CliError> {
        let io = CliError::io("cannot create a student's home directory");
        let program = std::env::current_exe().map_err(&io)?;
        let state = lab_sandbox::state::base_dir().map_err(EngineError::from)?;
        let home = tempfile::tempdir().map_err(&io)?.keep();

        // The teacher's cache stands in for the images that a student would pull.
        let mut env =
            vec![("HOME", home.clone()), ("XDG_STATE_HOME", home.join("state")), ("SWARMLAB_STATE_DIR", state)];
        env.extend(lab_sandbox::cache_dir().map(|cache| ("XDG_CACHE_HOME", cache.with_file_name(""))));

        let mut janitor = Command::new("/bin/sh");
        janitor.args(["-c", JANITOR]).args([&program, &home]).envs(env.clone()).process_group(0);
        let janitor = janitor.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().map_err(&io)?;
        let downloads = home.join("Downloads");
        let student = Self { class, folder: downloads.join(&class.assignment.id), program, env, janitor };

        let (files, problems) = archive::unpack("the handout", zip);
        if !problems.is_empty() {
            return Err(CliError::diagnostics(&problems));
        }
        lab_runner::fixtures::write(files.iter().map(|(path, content)| (path.as_ref(), content)), &downloads)
            .map_err(io)?;
        Ok(student)
    }

    fn solve(&self, exercise: &Exercise) -> Result<(), Finding> {
        if !is_self_contained(exercise) {
            return Err(Finding::NotTried);
        }
        self.must(&["start", &exercise.id])?;

        let mut saved: BTreeMap<&str, String> = BTreeMap::new();
        for command in &exercise.step().solution {
            let used = saved.iter().filter(|(name, _)| command.line.contains(*name));
            let line: String = used.map(|(name, value)| format!("export {name}={}; ", shell::quote(value))).collect();
            let line = line + &command.line;

            // The checks show whether it worked. The other commands for the student's own machine only read.
            let (_, output) = match command.line.strip_prefix("swarmlab ") {
                _ if command.node != LAB_NODE => self.swarmlab(&["shell", &command.node, "--", "sh", "-c", &line])?,
                Some(args) => self.swarmlab(&Vec::from_iter(args.split_whitespace()))?,
                None => continue,
            };
            saved.extend(command.save.as_deref().map(|name| (name, output.trim().to_owned())));
        }

        if self.class.assignment.show_checks {
            self.must(&["check", "--wait", "--plain"])?;
        }
        self.must(&["stop", "--discard"])
    }

    /// Packs the work, and reads the sheet from the `.zip` file. The grader's replay takes the place of the student's.
    fn submit(&self, edition: &Edition) -> Result<Sheet, Finding> {
        self.must(&["submit", "--student", STUDENT, "--yes", "--no-replay"])?;

        let name = format!("{}-{STUDENT}", self.class.assignment.id);
        let zip = std::fs::read(self.folder.join(format!("{name}.zip")))
            .map_err(CliError::io("cannot read the submission"))?;
        let files = archive::unpack(&name, &zip).0.below(&name);
        let text = String::from_utf8_lossy(files.get(sheet::FILE).unwrap_or_default());

        let (sheet, notes) = Sheet::read(sheet::FILE, &text, &self.class.assignment, edition);
        notes.first().map_or(Ok(sheet), |note| Err(Finding::Mark(note.to_string())))
    }

    fn must(&self, args: &[&str]) -> Result<(), Finding> {
        let (has_succeeded, output) = self.swarmlab(args)?;
        let last_lines = output.lines().skip(output.lines().count().saturating_sub(QUOTED_LINES));
        let quoted: Vec<String> = last_lines.map(|line| format!("    {line}")).collect();
        if has_succeeded { Ok(()) } else { Err(Finding::Command(args.join(" "), quoted.join("\n"))) }
    }

    /// Returns whether the command succeeded, and all that it printed.
    fn swarmlab(&self, args: &[&str]) -> Result<(bool, String), CliError> {
        let run = || -> io::Result<_> {
            let (reader, writer) = io::pipe()?;
            let mut command = Command::new(&self.program);
            command.arg0("swarmlab").args(args).current_dir(&self.folder).envs(self.env.clone());
            let mut child = command.stdin(Stdio::null()).stdout(writer.try_clone()?).stderr(writer).spawn()?;
            drop(command);

            let mut output = Vec::new();
            reader.take(lab::limits::OUTPUT_BYTES as u64).read_to_end(&mut output)?;
            Ok((child.wait()?.success(), String::from_utf8_lossy(&output).into_owned()))
        };
        run().map_err(CliError::io("cannot run swarmlab"))
    }
}

impl Drop for Student<'_> {
    fn drop(&mut self) {
        // Waiting closes its input first.
        let _ = self.janitor.wait();
    }
}
