//! Finds a step by the id or number that a user typed.

use lab::{Lab, Step, suggestion};

use crate::error::CliError;

/// Returns the step with this id or number. The error suggests similar ids.
pub fn find_step<'l>(lab: &'l Lab, id: &str) -> Result<&'l Step, CliError> {
    if let Ok(number) = id.parse::<usize>() {
        let last = lab.steps.len();
        let step = number.checked_sub(1).and_then(|at| lab.steps.get(at));
        return step.ok_or_else(|| {
            CliError::usage(format!("no step {number} in {}; its steps are numbered 1 to {last}", lab.id))
        });
    }
    let known: Vec<&str> = lab.steps.iter().map(|s| s.id.as_str()).collect();
    lab.step(id).ok_or_else(|| CliError::usage(format!("no step `{id}` in {}{}", lab.id, suggestion(id, &known))))
}
