//! Adapts the chapters of earlier releases, which assignments still use, to today's engine.

use lab::Step;

/// How chapter 14's recordings of a failed pull begin.
const RECORDED_PULL_ERROR: &str = "\"No such image: ";

/// Keeps a prerequisite step from waiting for the recorded error of a failed pull, if it has checks to wait for instead.
///
/// In the books of 0.1.0 and 0.2.0, that error ends after the image's name. It now continues with the reason, so the
/// wait would last until its timeout. The step is recognized by its recording, because frozen assignments and teachers'
/// exercises hold copies of it that can't be corrected.
pub(crate) fn skip_wait_for_pull_error(step: &mut Step) {
    let mut recordings = step.commands.iter().filter_map(|command| command.recording.as_ref());
    if !step.checks.is_empty() && recordings.any(|recording| recording.text.starts_with(RECORDED_PULL_ERROR)) {
        step.settle = None;
    }
}
