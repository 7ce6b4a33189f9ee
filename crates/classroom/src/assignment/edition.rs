//! Builds one student's version of an assignment (an edition): fills in placeholders, parses labs and assigns weights
//! to checks.

use std::collections::BTreeMap;
use std::sync::Arc;

use lab::table::{Sink, Table};
use lab::{Check, Diagnostic, Lab, Source};
use toml::de::DeTable;

use super::exceptions::FILE;
use super::read::validate_step;
use super::{Assignment, Edition, Exercise, Plan, Weighed};
use crate::variant::{Values, fill, fill_toml};
use crate::{Files, Points, limits};

/// The default weights of the checks, by lab id and then by step id.
type LabWeights = BTreeMap<String, BTreeMap<String, Vec<u32>>>;

impl Assignment {
    /// Returns this student's version of the assignment, with the placeholders filled in.
    ///
    /// Any student id is accepted, so that the per-student versions can be verified before there is a roster. Fails if
    /// a lab is invalid once the student's placeholder values are filled in.
    pub fn edition_of(&self, student: &str) -> Result<Edition, Vec<Diagnostic>> {
        self.edition_with(student, self.values(student))
    }

    /// Builds a student's version of the assignment, with `values` in place of the placeholders.
    pub(super) fn edition_with(&self, student: &str, values: Values) -> Result<Edition, Vec<Diagnostic>> {
        let mut found = Vec::new();

        let (labs, lab_weights) = self.labs_with(&values, &mut found);
        let mut hidden_by_exercise = self.hidden(&values, &labs, &mut found);
        let mut exercises = Vec::new();
        for plan in &self.plans {
            let Some(lab) = labs.get(&plan.lab) else { continue };
            if let Some(error) = validate_step(plan, lab) {
                found.push(error);
                continue;
            }
            let Some(step) = lab.step(&plan.step) else { continue };

            let from_book = self.labs.contains_key(&plan.lab);
            let hidden = hidden_by_exercise.remove(&plan.id).unwrap_or_default();
            let step_weights = lab_weights.get(&plan.lab).and_then(|steps| steps.get(&plan.step));
            let default_weights = step_weights.map(Vec::as_slice).unwrap_or_default();
            let checks = self.weigh(plan, &step.checks, hidden, default_weights, &mut found);
            exercises.push(Exercise {
                id: plan.id.clone(),
                title: plan.title.as_ref().map_or_else(|| step.title.clone(), |title| fill(title, &values)),
                points: plan.points.unwrap_or_else(|| Points::hundredths(step.points.saturating_mul(100))),
                lab: Arc::clone(lab),
                of_book: from_book,
                step: plan.step.clone(),
                checks,
                read_on: plan.read_on.as_ref().map(|text| fill(text, &values)),
            });
        }
        if !found.is_empty() {
            return Err(found);
        }

        let fixtures = self.fixtures_with(&values);
        Ok(Edition { student: student.to_owned(), values, exercises, fixtures })
    }

    /// Returns all labs by id, and their weights. The teacher's own labs are parsed here, because they may have placeholders.
    fn labs_with(&self, values: &Values, found: &mut Vec<Diagnostic>) -> (BTreeMap<String, Arc<Lab>>, LabWeights) {
        let mut labs = self.labs.clone();
        let mut lab_weights = self.lab_weights.clone();
        for (id, source) in &self.custom_labs {
            let source = self.filled(source, values);
            lab_weights.insert(id.clone(), source.weights());
            match source.parse(self.handed_out) {
                Ok(mut lab) => {
                    // The parser names a lab after its directory, which for a draw is its key.
                    lab.id.clone_from(id);
                    labs.insert(id.clone(), Arc::new(lab));
                }
                Err(diagnostics) => found.extend(diagnostics),
            }
        }
        (labs, lab_weights)
    }

    /// Returns the fixtures by lab id, with `values` filled into the teacher's own.
    fn fixtures_with(&self, values: &Values) -> BTreeMap<String, Files> {
        let own = self.fixtures.iter().map(|(lab, files)| (lab.clone(), filled_files(files, values)));
        let of_book = self.labs.keys().filter_map(|lab| Some((lab.clone(), self.chapters.fixtures(lab)?)));
        own.chain(of_book).collect()
    }

    /// Gives an exercise's checks the weights that the teacher listed, or else the lab's `defaults`.
    fn weigh(
        &self,
        plan: &Plan,
        visible: &[Check],
        hidden: Vec<Check>,
        defaults: &[u32],
        found: &mut Vec<Diagnostic>,
    ) -> Vec<Weighed> {
        let listed = self.listed_weights(plan, visible.len(), hidden.len());
        // Without hints, the values that a check wants would be the best hint of all.
        let has_help = self.hints || !self.handed_out;
        let visible = visible.iter().map(|check| if has_help { check.clone() } else { check.clone().without_help() });
        let visible = visible.map(|check| Weighed { check, weight: 1, hidden: false });
        let hidden = hidden.into_iter().map(|check| Weighed { check, weight: 1, hidden: true });
        let mut checks: Vec<Weighed> = visible.chain(hidden).collect();

        if let Some(weights) = &listed
            && weights.len() != checks.len()
        {
            let text = format!("{} weights are listed for the {} checks of `{}`", weights.len(), checks.len(), plan.id);
            let list: String = checks.iter().map(|weighed| format!("\n  {}", weighed.check.words)).collect();
            let expected = format!("one weight for each check, with hidden checks last:{list}");
            found.push(Diagnostic::new(FILE, plan.line, text, expected));
        }

        for (check, weight) in checks.iter_mut().zip(listed.as_deref().unwrap_or(defaults)) {
            check.weight = *weight;
        }
        checks
    }

    /// Returns the teacher's weights. A list for a chapter's [`earlier_checks`](super::Chapter::earlier_checks) is extended as
    /// release 0.2.0 did it: each added check gets the smallest nonzero weight.
    fn listed_weights(&self, plan: &Plan, visible: usize, hidden: usize) -> Option<Vec<u32>> {
        let mut weights = plan.weights.clone()?;
        let listed = weights.len().saturating_sub(hidden);

        let is_earlier_list = match self.chapters.chapters.get(&plan.lab) {
            Some(chapter) => chapter.earlier_checks.get(&plan.step) == Some(&listed),
            // `Assignment::read` gets the book from its caller, without that record.
            None => include_str!("released_checks.txt").contains(&format!("\n{}/{} {listed}\n", plan.lab, plan.step)),
        };
        if listed < visible && is_earlier_list {
            let smallest = weights[..listed].iter().copied().filter(|weight| *weight > 0).min().unwrap_or(0);
            weights.splice(listed..listed, core::iter::repeat_n(smallest, visible - listed));
        }
        Some(weights)
    }

    /// Returns the example answers of an exercise that the teacher wrote, with one student's placeholder values filled
    /// in. Returns `None` for an exercise from the book.
    pub fn examples(&self, edition: &Edition, exercise: &Exercise) -> Option<lab::Examples> {
        self.filled(self.custom_labs.get(&exercise.lab.id)?, &edition.values).examples().remove(&exercise.step)
    }

    /// Returns the chapter and `lab.toml` of a teacher's own lab, with one student's placeholder values filled in.
    pub(super) fn filled(&self, source: &Source, values: &Values) -> Source {
        let source = self.drawn(source, values);
        Source {
            chapter: fill(&source.chapter, values),
            lab: fill_toml(&source.lab, &self.choices, values),
            ..source.clone()
        }
    }

    /// Parses the `[[exercise.hidden]]` checks, by exercise id.
    fn hidden(
        &self,
        values: &Values,
        labs: &BTreeMap<String, Arc<Lab>>,
        found: &mut Vec<Diagnostic>,
    ) -> BTreeMap<String, Vec<Check>> {
        let toml = fill_toml(&self.toml, &self.choices, values);
        let mut sink = Sink::new(FILE, &toml, found);
        // This parse can't fail: the TOML was valid with its placeholders, and placeholder values contain no characters
        // that are special in TOML.
        let Ok(document) = DeTable::parse(&toml) else { return BTreeMap::new() };

        let top = Table::new(FILE, 1, document.get_ref());
        let mut all = BTreeMap::new();
        for (table, plan) in top.tables("exercise", limits::EXERCISES, &mut sink).iter().zip(&self.plans) {
            let mut checks = lab::checks(table, "hidden", &plan.id, &mut sink);
            let nodes = labs.get(&plan.lab).map(|lab| lab.cluster.nodes()).unwrap_or_default();

            for check in &mut checks {
                if check.node.is_empty() {
                    "manager1".clone_into(&mut check.node);
                }
                if !nodes.contains(&check.node) && ![lab::LAB_NODE, lab::ANY_MANAGER].contains(&check.node.as_str()) {
                    sink.report(
                        check.line,
                        format!("unknown node `{}`", check.node),
                        format!("one of {}", nodes.join(", ")),
                    );
                }
            }
            all.insert(plan.id.clone(), checks);
        }
        all
    }
}

/// Fills in the placeholders in a lab's text fixtures (the files that nodes see in `/lab`).
fn filled_files(files: &Files, values: &Values) -> Files {
    let mut filled = Files::new();
    for (path, content) in files.iter() {
        match core::str::from_utf8(content) {
            Ok(text) => filled.text(path, fill(text, values)),
            Err(_) => filled.raw(path, content),
        }
    }
    filled
}
