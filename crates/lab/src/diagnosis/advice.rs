//! Reads and replaces the advice in checks' reports, and chooses the failure to lead with.

use crate::hint::{ADVICE, COMMAND};
use crate::report::CheckReport;
use crate::{HintParts, Status};

/// Returns the index of the failing check that says most about the cause: the first with advice, or else the first about what
/// was declared, or else the first. Earlier checks often show only a symptom, such as a refused connection.
pub fn leading_failure(reports: &[CheckReport]) -> Option<usize> {
    let failing =
        reports.iter().enumerate().filter(|(_, report)| matches!(report.status, Status::Fail | Status::Error));
    failing.min_by_key(|(_, report)| (advice_of(report).is_none(), report.kind != "api")).map(|(index, _)| index)
}

/// Returns the cause of a step's failure in a sentence or two, if one is known.
pub fn diagnosis(reports: &[CheckReport]) -> Option<&str> {
    advice_of(&reports[leading_failure(reports)?])
}

pub(super) fn advice_of(report: &CheckReport) -> Option<&str> {
    HintParts::of(report.hint.as_deref()?).advice
}

/// Replaces or removes the advice in a report's hint.
pub(super) fn set_advice(report: &mut CheckReport, advice: Option<&str>) {
    let Some(hint) = &report.hint else { return };
    let (rest, command) = hint.split_at(hint.rfind(COMMAND).unwrap_or(hint.len()));
    let facts = rest.rsplit_once(ADVICE).map_or(rest, |(facts, _)| facts);

    let advice = advice.map(|advice| format!("{ADVICE}{advice}")).unwrap_or_default();
    report.hint = Some(format!("{facts}{advice}{command}"));
}
