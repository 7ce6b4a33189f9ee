//! Prints a step's instructions at the end of `start`, `check`, `solve` and `reset`.

use lab::{Lab, Step, StepKind};

use lab_learner::active_lab::{ActiveLab, heading};
use lab_learner::session::StepState;
use lab_runner::report::Paint;
use lab_runner::text::{columns, wrap};

/// Prints a demo's commands or an exercise's task.
pub fn print(lesson: &ActiveLab, step: &Step) {
    say!("\n{}", heading(step));
    match step.kind {
        StepKind::Demo => {
            for line in lesson.lines(step) {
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

/// Returns the message for a lab whose swarm no longer exists.
pub fn no_swarm_message(step: &Step) -> String {
    let number = step.number;
    format!(
        "The swarm no longer exists, because its managers have left it. Run `swarmlab reset {number}` to \
         rebuild it as it was before this step."
    )
}

/// Formats numbers as ranges, such as `5, 7 to 9 and 12`.
fn format_ranges(all: &[usize]) -> String {
    let mut runs: Vec<(usize, usize)> = Vec::new();
    for number in all {
        match runs.last_mut() {
            Some((_, last)) if *last + 1 == *number => *last = *number,
            _ => runs.push((*number, *number)),
        }
    }
    let run = |(first, last): &(usize, usize)| match last - first {
        0 => format!("{first}"),
        1 => format!("{first}, {last}"),
        _ => format!("{first} to {last}"),
    };
    let words = runs.iter().map(run).collect::<Vec<_>>().join(", ");
    words.rsplit_once(", ").map_or(words.clone(), |(before, last)| format!("{before} and {last}"))
}

fn next_chapter(lesson: &ActiveLab) -> Option<Lab> {
    let next = lesson.content.ids().ok()?.into_iter().skip_while(|id| *id != lesson.lab.id).nth(1)?;
    Some(lesson.content.lab(&next).ok()?.1)
}

/// Prints the next unfinished step, or a summary if the chapter is finished.
pub fn print_next(lesson: &ActiveLab) {
    let last = lesson.progress().last_step(&lesson.lab).map_or(0, |step| step.number);
    if let Some(step) = lesson.current().filter(|step| step.number >= last) {
        return print(lesson, step);
    }
    let of = |state: StepState| lesson.lab.steps.iter().filter(move |s| lesson.state(&s.id) == state);
    let skipped = of(StepState::Skipped).count();
    let note = if skipped > 0 { format!(", and `solve` did {skipped}") } else { String::new() };
    let (earned, possible) = lesson.points();
    say!(
        "\nThat was the last step of {}. You did {} of its {} steps{note}. You earned {earned} of {possible} points.",
        lesson.lab.id,
        of(StepState::Done).count(),
        lesson.lab.steps.len()
    );
    let open: Vec<usize> = of(StepState::Open).map(|step| step.number).collect();
    if let Some(first) = open.first() {
        say!(
            "Steps not done yet: {}. Run `swarmlab check {first}` to go back to the first of them.",
            format_ranges(&open)
        );
    }
    if let Some(next) = next_chapter(lesson) {
        say!("The next chapter is {}. Run `swarmlab stop`, then `swarmlab start {}`.", next.title, next.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_numbers_are_formatted_as_ranges() {
        assert_eq!(format_ranges(&[5, 7, 8, 9, 12]), "5, 7 to 9 and 12");
        assert_eq!((format_ranges(&[4]), format_ranges(&[4, 5])), ("4".to_owned(), "4 and 5".to_owned()));
    }
}
