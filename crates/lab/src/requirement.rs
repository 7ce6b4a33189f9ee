//! Decides which steps a machine can't run. The executor skips them, and a learner sees them as optional.

use std::collections::BTreeMap;

use crate::Step;

/// A requirement of a step or check that a machine doesn't meet.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unmet {
    /// The entry of `requires`, or `None` if `skip` excludes the engine.
    pub feature: Option<String>,
    /// What is missing. If there is a remedy, it follows the first semicolon.
    pub reason: String,
}

/// What an engine can do on one machine.
#[derive(Clone, Copy)]
pub struct Capabilities<'a> {
    engine: &'a str,
    lacks: &'a dyn Fn(&str) -> Option<String>,
}

impl<'a> Capabilities<'a> {
    /// Describes the engine with this name. `lacks` returns why a feature is unavailable, or `None` if it is available.
    pub fn new(engine: &'a str, lacks: &'a dyn Fn(&str) -> Option<String>) -> Self {
        Self { engine, lacks }
    }

    /// Returns the unmet requirements among a step's or check's own `skip` and `requires`, in that order.
    pub fn unmet(&self, skip: &BTreeMap<String, String>, requires: &[String]) -> Vec<Unmet> {
        let mut unmet = Vec::new();
        if let Some(why) = skip.get(self.engine) {
            let reason = format!("this can't run with `--engine {}`: {why}", self.engine);
            unmet.push(Unmet { feature: None, reason });
        }

        for feature in requires {
            if let Some(reason) = (self.lacks)(feature) {
                unmet.push(Unmet { feature: Some(feature.clone()), reason });
            }
        }
        unmet
    }

    /// Returns the steps that can't run, by id, each with its unmet requirements. A step inherits the requirements of
    /// its prerequisites, so `steps` must be in chapter order.
    pub fn unavailable<'s>(&self, steps: impl IntoIterator<Item = &'s Step>) -> BTreeMap<String, Vec<Unmet>> {
        let mut unavailable: BTreeMap<String, Vec<Unmet>> = BTreeMap::new();
        for step in steps {
            let mut unmet = self.unmet(&step.skip, &step.requires);
            for inherited in step.needs.iter().filter_map(|need| unavailable.get(need)).flatten() {
                if !unmet.contains(inherited) {
                    unmet.push(inherited.clone());
                }
            }

            if !unmet.is_empty() {
                unavailable.insert(step.id.clone(), unmet);
            }
        }
        unavailable
    }
}
