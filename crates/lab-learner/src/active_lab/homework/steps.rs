//! An assignment as a lab. Its steps are the exercises, without what the teacher withholds.
//!
//! Each exercise has its own cluster, so there is one [`Lab`] for each. They differ only in their IDs and nodes, and share their progress.

use classroom::assignment::{Exercise, Question};
use classroom::sheet::{self, prose::Written};
use lab::{Lab, Step};

use super::Homework;
use crate::progress_file::exercise_lab;

/// What stands for a step in the lab's text.
const BLOCK: &str = "```exercise\n```\n\n";

impl Homework {
    /// Returns the ID of an exercise's lab.
    pub fn lab_id(&self, exercise: &Exercise) -> String {
        exercise_lab(&self.key, &exercise.id)
    }

    /// Returns the lab in which the student works on `open`.
    pub fn lab(&self, open: &Exercise) -> Lab {
        let assignment = &self.class.assignment;
        Lab {
            id: self.lab_id(open),
            slug: assignment.id.clone(),
            title: assignment.title.clone(),
            cluster: open.lab.cluster.clone(),
            steps: self.exercises().iter().enumerate().map(|(index, exercise)| self.step(index, exercise)).collect(),
        }
    }

    /// Returns what takes the place of the lab's chapter.
    pub fn text(&self) -> String {
        self.introduction() + &BLOCK.repeat(self.exercises().len()) + &self.written_questions()
    }

    /// Returns the written questions of the sheet, in Markdown.
    pub fn written_questions(&self) -> String {
        let sheet = std::fs::read(self.folder.join(sheet::FILE)).unwrap_or_default();
        let mut questions = sheet::prose::written(&classroom::decode(sheet::FILE, &sheet).unwrap_or_default());
        questions.retain(|question| question.id != Question::MESSAGE);

        let section = |question: &Written| {
            let state = if question.answer.is_empty() { "Write your answer" } else { "Your answer is" };
            format!("{}\n\n*{state} in the block `{}` of {}.*\n\n", question.prompt.trim(), question.id, sheet::FILE)
        };
        questions.iter().map(section).collect()
    }

    fn introduction(&self) -> String {
        let assignment = &self.class.assignment;
        let due = assignment.due.as_ref().map(|due| format!("**Due {}.**", due.shown()));
        format!("{}\n\n{}\n\n", due.unwrap_or_default(), assignment.text)
    }

    fn step(&self, index: usize, exercise: &Exercise) -> Step {
        let assignment = &self.class.assignment;
        let start = self.introduction().len() + index * BLOCK.len();
        let mut step = Step {
            id: exercise.id.clone(),
            number: index + 1,
            section: String::new(),
            title: exercise.title.clone(),
            block: start..start + BLOCK.len(),
            task: assignment.brief(&self.class.any, exercise),
            points: exercise.points.in_hundredths().div_ceil(100),
            needs: Vec::new(),
            solution: Vec::new(),
            checks: exercise.checks.iter().filter(|one| !one.hidden).map(|one| one.check.clone()).collect(),
            ..exercise.step().clone()
        };

        step.checks.retain(|_| assignment.show_checks);
        step.hints.retain(|_| assignment.hints);
        for earlier in exercise.before() {
            step.requires.extend(earlier.requires.iter().cloned());
            step.skip.extend(earlier.skip.clone());
        }
        step.requires.sort();
        step.requires.dedup();
        step
    }
}
