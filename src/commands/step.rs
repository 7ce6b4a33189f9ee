//! Prints a step's instructions at the end of `start`, `check`, `solve` and `reset`.

use lab::{Step, StepKind};

use lab_learner::active_lab::homework::{Homework, Notes};
use lab_learner::active_lab::mismatch::Explanation;
use lab_learner::active_lab::{ActiveLab, heading};
use lab_learner::ending::Ending;
use lab_learner::optional::{HEADLINE, Notice};
use lab_learner::progress_file::{ProgressFile, StepState};
use lab_runner::error::CliError;
use lab_runner::report::Paint;
use lab_runner::text::{columns, wrap, wrap_to_terminal};

/// Selects the named or current step for a command to work on. If this machine can't run it, explains why and returns
/// `None`. If no step is left, prints the chapter's result before it fails.
pub fn select(active: &mut ActiveLab, named: Option<&str>) -> Result<Option<Step>, CliError> {
    if named.is_none() && active.current().is_none() {
        print_next(active);
    }

    let step = active.select_step(named)?;
    let optional = active.optional();
    let Some(notice) = optional.get(&step) else { return Ok(Some(step)) };

    say!("{}", heading(&step));
    print_notice(active, notice);
    Ok(None)
}

/// Prints a demo's commands or an exercise's instructions.
pub fn print(active: &ActiveLab, step: &Step) {
    say!("\n{}", heading(step));
    if let Some(notice) = active.optional().get(step) {
        return print_notice(active, notice);
    }

    match step.kind {
        StepKind::Demo => {
            for line in active.lines(step) {
                say!("  {line}");
            }
        }
        StepKind::Exercise => {
            let paint = Paint::stdout();
            for line in wrap(&step.task, columns()) {
                say!("  {}", paint.emphasis(&line));
            }
        }
    }
}

/// Says how the lab differs from the start of a step, and how to put it there.
pub fn print_mismatch(step: &Step, explanation: &Explanation) {
    say!("\n{}", explanation.headline);
    explanation.differences.iter().for_each(|difference| say!("  {difference}"));
    print_offer(step);
}

/// Says how to put the lab at a step.
pub fn print_offer(step: &Step) {
    let number = step.number;
    say!("`swarmlab goto {number}` restores the lab to the start of this step. Your points and files are kept.");
}

/// Prints the optional steps that the learner is about to pass, and then the next step or the chapter's result.
pub fn print_next(active: &ActiveLab) {
    if active.is_incident() && active.current().is_none() && super::practice::print_debrief().is_ok() {
        return;
    }

    let progress = active.progress();
    let next = progress.upcoming(&active.lab);

    let from = progress.last_step(&active.lab).map_or(0, |step| step.number);
    let to = next.map_or(active.lab.steps.len(), |step| step.number);
    if let Some(signpost) = progress.last_step(&active.lab).and_then(|last| active.signpost_after(last)) {
        say!("");
        print_sentences(&[signpost]);
    }
    print_optional(active, active.lab.steps.get(from..to).unwrap_or_default());

    if let Some(step) = next {
        print(active, step);
    } else if let Some(ending) = active.ending() {
        print_ending(&ending);
    }
}

/// Explains those of `steps` that are optional.
pub fn print_optional(active: &ActiveLab, steps: &[Step]) {
    for paragraph in active.optional().paragraphs(steps) {
        say!("");
        print_sentences(&paragraph);
    }
}

/// Lists an assignment's exercises.
pub fn print_exercises(homework: &Homework, progress_file: &ProgressFile) -> Result<(), CliError> {
    let notes = Notes::read(&homework.folder)?;
    let width = homework.exercises().iter().map(|exercise| exercise.title.chars().count()).max().unwrap_or(0);

    say!("");
    for (number, exercise) in (1..).zip(homework.exercises()) {
        let here = if notes.now.as_ref() == Some(&exercise.id) { ">" } else { " " };
        let state = match progress_file.step(&homework.key, &exercise.id).state {
            StepState::Done => "done",
            _ if notes.has_started(&exercise.id) => "started",
            _ => "",
        };
        say!("{here} {state:7} {number:>3}  {:width$}  {}, worth {}", exercise.title, exercise.id, exercise.points);
    }
    Ok(())
}

/// Prints a chapter's result and how to continue.
pub fn print_ending(ending: &Ending) {
    say!("");
    print_sentences(&ending.summary);

    if let Some(first) = ending.first_open {
        say!("Run `swarmlab check {first}` to go back to the first unfinished step.");
    }
    if let Some(next) = &ending.next {
        say!("The next chapter is {}.\nRun `swarmlab stop`, then `swarmlab start {}`.", next.title, next.id);
    }
}

fn print_notice(active: &ActiveLab, notice: &Notice) {
    if active.rules.is_graded {
        say!("This machine can't run this exercise, but it still counts toward your grade.");
    } else {
        say!("{HEADLINE}");
    }
    print_sentences(&notice.explanation);
}

fn print_sentences(sentences: &[String]) {
    for sentence in sentences {
        say!("{}", wrap_to_terminal(sentence));
    }
}
