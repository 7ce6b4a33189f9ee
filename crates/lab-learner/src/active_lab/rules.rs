//! How chapters, incidents, homework and exams differ once their lab is open. Other code asks for a rule, not for the kind of lab.

use classroom::assignment::Assignment;

/// What the learner may do in a lab, and what becomes of their work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rules {
    /// Whether a teacher grades the work. Commands are then recorded, and checks are judged as the grader will judge them.
    pub is_graded: bool,
    /// Whether all steps happen in one cluster, one after another. Otherwise, each has a cluster of its own.
    pub shares_cluster: bool,
    /// Whether the learner may run the checks.
    pub has_checks: bool,
    /// Whether the learner may ask for hints.
    pub has_hints: bool,
    /// What each hint costs, in percent of the exercise's points.
    pub hint_cost: u32,
    /// Whether the learner may have a step solved.
    pub has_solutions: bool,
    /// The images that must be pulled by a fixed digest.
    pub pinned_images: Vec<String>,
}

impl Rules {
    /// The rules of a chapter, and of an incident for practice.
    pub const SELF_STUDY: Self = Self {
        is_graded: false,
        shares_cluster: true,
        has_checks: true,
        has_hints: true,
        hint_cost: 0,
        has_solutions: true,
        pinned_images: Vec::new(),
    };

    /// Returns the rules of homework or an exam.
    pub(super) fn of(assignment: &Assignment) -> Self {
        Self {
            is_graded: true,
            shares_cluster: false,
            has_checks: assignment.show_checks,
            has_hints: assignment.hints,
            hint_cost: assignment.hint_costs,
            has_solutions: false,
            pinned_images: assignment.images.clone(),
        }
    }
}
