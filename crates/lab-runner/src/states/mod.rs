//! The state in which each step starts, derived from a recorded run.
//!
//! `swarmlab record` writes the facts that each step changes to `labs/ID/states.toml`. A step may start from the changes of
//! any [route](Lab::route) to it. States only explain a failure and never decide a verdict.

mod fact;
mod observe;
mod record;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::io;

use lab::{Lab, Sitting, Step, StepKind};
use serde::{Deserialize, Serialize};

use crate::content::{Content, ContentError};
pub use fact::Difference;
use fact::{Facts, Key, VARIES, value};
use lab_cluster::engine::Cluster;
use observe::{Paths, Survey};
pub use record::{Trace, trace_chapter};

const FORMAT_VERSION: u32 = 1;
const MAX_BYTES: usize = 4 << 20;
const HEADER: &str =
    "# Written by `swarmlab record`, which keeps only `ignore`. It lists what each step changes in the cluster.\n";

/// The content of a `states.toml`. The default knows no step.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct States {
    format_version: u32,
    /// A digest of the commands that were run.
    commands: String,
    /// The starts of the keys that the author doesn't want compared.
    ignore: Vec<String>,
    /// The facts before the first step.
    start: Facts,
    #[serde(rename = "step")]
    steps: Vec<Recorded>,
    /// Where a reader may have begun.
    #[serde(skip)]
    sittings: Vec<Sitting>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Recorded {
    id: String,
    /// The words of the `given` and `always` checks that passed both before and after the step.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    holds: Vec<String>,
    /// The new values, which are empty for what was removed.
    #[serde(skip_serializing_if = "Facts::is_empty")]
    changes: Facts,
}

/// How far the learner has come in a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Nothing of it has been done.
    Before,
    /// Any part of it may have been done.
    During,
    /// It's done. Only the objects that it changes are compared.
    After,
}

impl States {
    /// Returns where the states of the lab `id` are, relative to the content's root.
    pub fn path(id: &str) -> String {
        format!("labs/{id}/states.toml")
    }

    /// Returns a lab's states, or none if they are missing, damaged or outdated. `verify` reports the last two.
    pub fn of(content: &Content, lab: &Lab) -> Self {
        let states = Self::read(content, &lab.id).ok().flatten().filter(|states| states.describe(lab));
        states.map(|states| Self { sittings: crate::outline::sittings_of(content, lab), ..states }).unwrap_or_default()
    }

    /// Reads the states of the lab `id`. A handout has none, because its steps may differ from the book's.
    pub fn read(content: &Content, id: &str) -> Result<Option<Self>, ContentError> {
        let path = Self::path(id);
        let text = match content.text(&path) {
            _ if matches!(content, Content::Assignment(_)) => return Ok(None),
            Err(ContentError::Io { why, .. }) if why.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => text?,
        };

        let why = match (text.len() <= MAX_BYTES).then(|| toml::from_str::<Self>(&text)) {
            Some(Ok(states)) if states.format_version <= FORMAT_VERSION => return Ok(Some(states)),
            Some(Ok(states)) => format!("unknown format version {}; upgrade swarmlab", states.format_version),
            Some(Err(error)) => format!("{}; delete the file, and run `swarmlab record {id}`", error.message()),
            None => format!("it's larger than {} MiB; add the bulky files to its `ignore` list", MAX_BYTES >> 20),
        };
        Err(ContentError::Io { path: path.into(), why: io::Error::new(io::ErrorKind::InvalidData, why) })
    }

    /// Returns the text of the file.
    pub fn to_toml(&self) -> String {
        format!("{HEADER}{}", toml::to_string(self).unwrap_or_default())
    }

    /// Returns whether these states were recorded with the commands that `lab` has now.
    pub fn describe(&self, lab: &Lab) -> bool {
        self.commands == record::digest_of_commands(lab)
    }

    /// Returns whether a step ran in the recorded run.
    pub fn has(&self, step: &Step) -> bool {
        self.recorded(step).is_some()
    }

    /// Returns whether the check with these words should pass all through a step.
    pub fn holds(&self, step: &Step, words: &str) -> bool {
        self.recorded(step).is_some_and(|recorded| recorded.holds.iter().any(|holds| holds == words))
    }

    /// Returns whether a step is known to change something.
    pub fn changes_anything(&self, step: &Step) -> bool {
        self.changes(step).next().is_some()
    }

    /// Returns whether a step is known to leave a node's files alone.
    pub fn keeps_files(&self, step: &Step, node: &str) -> bool {
        self.has(step) && self.changes(step).filter_map(|(key, _)| Key::of(key).file()).all(|(on, _)| on != node)
    }

    /// Returns the names of all objects that the steps create.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.all_facts().map(|(key, _)| Key::of(key).name)
    }

    /// Returns the paths in a node's `/root` that `first` or a later step creates.
    pub fn files_created_from(&self, lab: &Lab, first: &Step, node: &str) -> BTreeSet<String> {
        let changes = lab.steps[first.number - 1..].iter().flat_map(|step| self.changes(step));
        let created = changes.filter(|(_, value)| !value.is_empty()).map(|(key, _)| Key::of(key));
        let files = created.filter(|key| key.property.is_none()).filter_map(Key::file);
        files.filter(|(on, _)| *on == node).map(|(_, path)| path.to_owned()).collect()
    }

    /// Returns the path and fingerprint of each version of a file that a demo writes.
    pub fn files_of_demos(&self, lab: &Lab) -> BTreeSet<(String, String)> {
        let changes = lab.steps.iter().filter(|step| step.kind == StepKind::Demo).flat_map(|step| self.changes(step));
        let contents = changes.filter(|(key, _)| Key::of(key).property.is_some());
        contents.filter_map(|(key, value)| Some((Key::of(key).file()?.1.to_owned(), value.clone()))).collect()
    }

    /// Compares a cluster with the recorded run. Objects that the chapter never has are ignored.
    pub fn compare(&self, cluster: &dyn Cluster, lab: &Lab, step: &Step, stage: Stage) -> Vec<Difference> {
        if !self.has(step) || (stage == Stage::After && !self.changes_anything(step)) {
            return Vec::new();
        }

        let mut paths = Paths::new();
        let so_far = lab.steps[..step.number].iter().flat_map(|step| self.changes(step));
        for (node, path) in BTreeSet::from_iter(so_far.filter_map(|(key, _)| Key::of(key).file())) {
            paths.entry(node.to_owned()).or_default().push(path.to_owned());
        }
        self.differences(&Survey::of(cluster, Some(&paths)), lab, step, stage)
    }

    fn differences(&self, seen: &Survey, lab: &Lab, step: &Step, stage: Stage) -> Vec<Difference> {
        let done = (stage == Stage::After).then_some(step);
        let after_route = |from| self.after(lab.route(from, step).into_iter().chain(done));
        let in_order = after_route(None);
        let so_far = self.sittings.iter().rposition(|sitting| sitting.contains(step)).map_or(0, |own| own + 1);
        let from_sittings: Vec<Facts> = self.sittings[..so_far].iter().map(Some).map(after_route).collect();
        // Earlier releases prepared a lab with only a step's prerequisites, and such a lab can still be resumed.
        let least = self.after(lab.prerequisites(&step.id).into_iter().chain(done));
        let expected = || from_sittings.iter().chain([&in_order, &least]);

        let objects: BTreeSet<&str> = self.all_facts().map(|(key, _)| Key::of(key).object).collect();
        let is_comparable = |key: &&String| match Key::of(key) {
            Key { object, kind, property: None, .. } => kind == "faults" || objects.contains(object),
            // The settings of an object that is missing or unexpected would add nothing.
            Key { object, .. } => expected().chain([&seen.facts]).all(|facts| !value(facts, object).is_empty()),
        };

        let mut differences = Vec::new();
        for key in BTreeSet::from_iter(in_order.keys().chain(seen.facts.keys()).filter(is_comparable)) {
            let found = value(&seen.facts, key);
            let is_expected = expected().any(|facts| [found, VARIES].contains(&value(facts, key)));
            if !is_expected && seen.covers(key) && self.matters(key, found, step, stage) {
                let recorded = value(&in_order, key).to_owned();
                differences.push(Difference { key: key.clone(), recorded, seen: found.to_owned() });
            }
        }

        // Only the first few are shown.
        differences.sort_by_key(|difference| match Key::of(&difference.key).kind {
            "faults" | "engine" | "leader" => 0,
            "service" => 1,
            _ => 2,
        });
        differences
    }

    /// Returns whether an unexpected value says something about the lab, and not about the learner's work on `step`.
    fn matters(&self, key: &str, found: &str, step: &Step, stage: Stage) -> bool {
        let Key { object, kind, property, .. } = Key::of(key);
        // Files outlive the cluster, and a leader's term outlasts its quorum, so only their absence means something.
        let is_harmless = matches!(kind, "file" | "leader") && property.is_none() && !found.is_empty();
        if is_harmless || self.is_ignored(key) {
            return false;
        }

        let changes_object = self.changes(step).any(|(changed, _)| Key::of(changed).object == object);
        match stage {
            Stage::Before => true,
            Stage::After => changes_object,
            Stage::During if self.changes(step).any(|(changed, _)| changed == key) => false,
            // An exercise has other solutions than the book's, so only a value from another step is suspect.
            Stage::During
                if step.kind == StepKind::Exercise && (changes_object || kind == "file") && property.is_some() =>
            {
                found.is_empty() || self.all_facts().any(|(other, value)| other == key && value == found)
            }
            Stage::During => true,
        }
    }

    fn is_ignored(&self, key: &str) -> bool {
        self.ignore.iter().any(|start| key.starts_with(start))
    }

    fn after<'l>(&self, steps: impl Iterator<Item = &'l Step>) -> Facts {
        let mut facts = self.start.clone();
        steps.filter_map(|step| self.recorded(step)).for_each(|recorded| facts.extend(recorded.changes.clone()));
        facts
    }

    fn recorded(&self, step: &Step) -> Option<&Recorded> {
        self.steps.iter().find(|recorded| recorded.id == step.id)
    }

    fn changes<'s>(&'s self, step: &Step) -> impl Iterator<Item = (&'s String, &'s String)> + use<'s> {
        self.recorded(step).into_iter().flat_map(|recorded| &recorded.changes)
    }

    fn all_facts(&self) -> impl Iterator<Item = (&String, &String)> {
        self.start.iter().chain(self.steps.iter().flat_map(|recorded| &recorded.changes))
    }
}
