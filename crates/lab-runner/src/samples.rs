//! Real output that readers see in place of a recording with wildcards.
//!
//! `swarmlab record` keeps it in `labs/ID/samples.toml`. A run is compared only with the chapter's recordings, and a sample
//! is shown only while it matches its recording, so samples can't change a verdict or contradict the chapter.

use std::collections::BTreeMap;
use std::io;

use lab::recording::{ANY_LINES, bindings, matches, matches_unordered, substitute, tidy};
use lab::{Lab, NewOutput, RecordingMode};

use crate::content::{Content, ContentError};

const FORMAT_VERSION: u32 = 1;
const HEADER: &str =
    "# Written by `swarmlab record`. The book shows this output in place of recordings with wildcards.\n";

/// A lab's samples, by step id and 1-based command number, as in `nodes/1`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Samples(BTreeMap<String, String>);

#[derive(serde::Deserialize)]
struct File {
    format_version: u32,
    #[serde(default)]
    output: BTreeMap<String, String>,
}

impl Samples {
    /// Returns where the samples of the lab `id` are, relative to the content's root.
    pub fn path(id: &str) -> String {
        format!("labs/{id}/samples.toml")
    }

    /// Reads the samples of the lab `id`. A lab without the file has none.
    pub fn read(content: &Content, id: &str) -> Result<Self, ContentError> {
        let path = Self::path(id);
        let text = match content.text(&path) {
            Err(ContentError::Io { why, .. }) if why.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            text => text?,
        };

        let why = match toml::from_str(&text) {
            Ok(File { format_version: FORMAT_VERSION, output }) => return Ok(Self(output)),
            Ok(File { format_version, .. }) => format!("unknown format version {format_version}; upgrade swarmlab"),
            Err(error) => format!("{}; delete the file, and run `swarmlab record {id}`", error.message()),
        };
        Err(ContentError::Io { path: path.into(), why: io::Error::new(io::ErrorKind::InvalidData, why) })
    }

    /// Returns the text of the file.
    pub fn to_toml(&self) -> String {
        let entries = self.0.iter().map(|(key, text)| format!("\n\"{key}\" = {}\n", toml::Value::from(text.as_str())));
        format!("{HEADER}format_version = {FORMAT_VERSION}\n\n[output]{}", entries.collect::<String>())
    }

    /// Returns a copy of `lab` that has the samples as its recordings. It's for display, and must not be run.
    pub fn shown(&self, lab: &Lab) -> Lab {
        let mut shown = lab.clone();
        for step in &mut shown.steps {
            for (index, command) in step.commands.iter_mut().enumerate() {
                if let Some(recording) = &mut command.recording
                    && let Some(sample) = self.0.get(&key(&step.id, index))
                    && illustrates(sample, &recording.text, step.recording)
                {
                    recording.text = sample.trim_end().to_owned();
                }
            }
        }
        shown
    }

    /// Returns the samples after a run. If one is missing or stale, all that ran are replaced, so that they describe the
    /// same cluster.
    pub fn updated(&self, lab: &Lab, outputs: &[NewOutput]) -> Self {
        let mut samples = self.still_valid(lab);
        let from_this_run = Self::of_run(lab, outputs);
        let has_missing_sample = from_this_run.0.keys().any(|key| !samples.0.contains_key(key));
        if has_missing_sample {
            samples.0.extend(from_this_run.0);
        }
        samples
    }

    /// Returns the samples that still match their recordings.
    fn still_valid(&self, lab: &Lab) -> Self {
        let mut valid = BTreeMap::new();
        for step in &lab.steps {
            for (index, command) in step.commands.iter().enumerate() {
                if let Some(recording) = &command.recording
                    && let Some(sample) = self.0.get(&key(&step.id, index))
                    && illustrates(sample, &recording.text, step.recording)
                {
                    valid.insert(key(&step.id, index), sample.clone());
                }
            }
        }
        Self(valid)
    }

    /// Returns a sample for each of a run's outputs that illustrates its recording.
    fn of_run(lab: &Lab, outputs: &[NewOutput]) -> Self {
        let mut samples = BTreeMap::new();
        let mut live_to_recorded = Vec::new();
        for step in &lab.steps {
            for (index, command) in step.commands.iter().enumerate() {
                let Some(recording) = &command.recording else { continue };
                let Some(ran) = outputs.iter().find(|ran| ran.step == step.id && ran.command == index) else {
                    continue;
                };
                let observed = tidy(&ran.output);

                // Put the recorded ids in the sample, because the rest of the chapter refers to objects by those.
                for (recorded, live) in bindings(&recording.text, &observed) {
                    live_to_recorded.push((live, recorded));
                }
                let sample = substitute(&observed, &live_to_recorded) + "\n";
                if illustrates(&sample, &recording.text, step.recording) {
                    samples.insert(key(&step.id, index), sample);
                }
            }
        }
        Self(samples)
    }
}

/// Returns whether a recording contains `[..]` or a `...` line.
fn has_wildcards(recording: &str) -> bool {
    recording.contains("[..]") || recording.lines().any(|line| line.trim() == ANY_LINES)
}

fn key(step: &str, index: usize) -> String {
    format!("{step}/{}", index + 1)
}

fn illustrates(sample: &str, recording: &str, mode: RecordingMode) -> bool {
    let compare = if mode == RecordingMode::Ordered { matches } else { matches_unordered };
    has_wildcards(recording) && compare(recording, sample)
}
