//! The steps that a class works on, in order: either the steps of one or more chapters, or the exercises of an
//! assignment.

use lab::{Lab, StepKind};
use serde::{Deserialize, Serialize};

use crate::assignment::Exercise;

/// The material that a class works on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// The display title.
    pub title: String,
    /// The chapter that students open, or `None` for an assignment.
    pub chapter: Option<String>,
    /// The steps.
    pub steps: Vec<PlanStep>,
}

/// One step of a plan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanStep {
    /// Its chapter.
    pub chapter: String,
    /// Its id within the chapter.
    pub step: String,
    /// Its number, such as `14`, or `3.14` if the plan has several chapters.
    pub label: String,
    /// Its title.
    pub title: String,
    /// Whether the step is an exercise.
    pub exercise: bool,
}

/// The former name of [`PlanStep`].
#[deprecated(since = "0.2.0", note = "renamed to `PlanStep`")]
pub type Stop = PlanStep;

impl PlanStep {
    /// Returns the number and title, such as `14. Eight at once`.
    pub fn name(&self) -> String {
        format!("{}. {}", self.label, self.title)
    }
}

impl Plan {
    /// Creates a plan with all steps of these chapters.
    pub fn of_chapters(labs: &[Lab]) -> Self {
        let titles: Vec<&str> = labs.iter().map(|lab| lab.title.as_str()).collect();
        let plan_step = |lab: &Lab, step: &lab::Step| PlanStep {
            chapter: lab.id.clone(),
            step: step.id.clone(),
            label: match labs {
                [_] => step.number.to_string(),
                _ => format!("{}.{}", lab.id.trim_start_matches("chapter-"), step.number),
            },
            title: step.title.clone(),
            exercise: step.kind == StepKind::Exercise,
        };
        Self {
            title: titles.join(", "),
            chapter: labs.first().map(|lab| lab.id.clone()),
            steps: labs.iter().flat_map(|lab| lab.steps.iter().map(|step| plan_step(lab, step))).collect(),
        }
    }

    /// Creates a plan from an assignment's exercises. The plan is for the whole class, so the exercises must not have
    /// one student's values filled in for their placeholders.
    pub fn of_assignment(title: &str, exercises: &[Exercise]) -> Self {
        let plan_step = |(at, exercise): (usize, &Exercise)| PlanStep {
            chapter: exercise.lab.id.clone(),
            step: exercise.step.clone(),
            label: (at + 1).to_string(),
            title: exercise.title.clone(),
            exercise: true,
        };
        Self { title: title.to_owned(), chapter: None, steps: exercises.iter().enumerate().map(plan_step).collect() }
    }

    /// Returns the index of a step.
    pub fn find(&self, chapter: &str, step: &str) -> Option<usize> {
        self.steps.iter().position(|plan_step| plan_step.chapter == chapter && plan_step.step == step)
    }

    /// Returns the name of the step at this index.
    pub fn name(&self, index: usize) -> String {
        self.steps.get(index).map(PlanStep::name).unwrap_or_default()
    }
}
