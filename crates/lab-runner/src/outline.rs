//! The table of contents that `swarmlab list` shows.
//!
//! Parsing every lab takes most of that command's time. The built-in book is the same for a whole build, so its outline is
//! cached.

use std::fs;

use lab::{Lab, Sitting, Source};
use serde::{Deserialize, Serialize};

use crate::content::{Content, ContentError};
use crate::error::CliError;

/// The cache's file name. The file is disposable: it is rewritten if it is damaged or belongs to another build.
const CACHE: &str = "outline.json";

/// A chapter without its text, commands and checks.
#[derive(Debug, Serialize, Deserialize)]
pub struct ChapterOutline {
    /// The lab's id, such as `chapter-3`.
    pub id: String,
    /// The short name that can be used instead of the id.
    pub slug: String,
    /// The title.
    pub title: String,
    /// The number of managers in its cluster.
    pub managers: u32,
    /// The number of workers in its cluster.
    pub workers: u32,
    /// The steps, in order.
    pub steps: Vec<StepOutline>,
    /// The sittings, if the chapter has any.
    pub sittings: Vec<Sitting>,
}

/// A step without its commands and checks.
#[derive(Debug, Serialize, Deserialize)]
pub struct StepOutline {
    /// The id, which is unique within the chapter.
    pub id: String,
    /// The title.
    pub title: String,
    /// `demo` or `exercise`.
    pub kind: String,
    /// The points for passing it.
    pub points: u32,
}

impl ChapterOutline {
    fn of((source, lab): (Source, Lab)) -> Result<Self, ContentError> {
        let step = |step: lab::Step| StepOutline {
            kind: step.kind.name().to_owned(),
            points: step.points,
            id: step.id,
            title: step.title,
        };
        Ok(Self {
            sittings: sittings(&source, &lab)?,
            managers: lab.cluster.managers.into(),
            workers: lab.cluster.workers.into(),
            steps: lab.steps.into_iter().map(step).collect(),
            id: lab.id,
            slug: lab.slug,
            title: lab.title,
        })
    }

    /// Returns the points of all steps.
    pub fn points(&self) -> u32 {
        self.steps.iter().map(|step| step.points).sum()
    }
}

/// Returns a chapter's sittings.
pub fn sittings(source: &Source, lab: &Lab) -> Result<Vec<Sitting>, ContentError> {
    lab.sittings(&source.chapter_path, &source.chapter).map_err(|problem| ContentError::Malformed(vec![problem]))
}

/// Returns the sittings of a lab in `content`, or none if they are malformed. Building the book reports that.
pub fn sittings_of(content: &Content, lab: &Lab) -> Vec<Sitting> {
    let chapter = content.text(&content.chapter_file(&lab.id)).unwrap_or_default();
    lab.sittings("", &chapter).unwrap_or_default()
}

/// Finds a sitting by its number, and returns it with its chapter's id. Returns `None` unless `name` looks like `3.2` and the
/// book has sittings.
pub fn find_sitting(content: &Content, name: &str) -> Result<Option<(String, Sitting)>, CliError> {
    if !name.contains('.') || !name.chars().all(|c| c.is_ascii_digit() || c == '.') {
        return Ok(None);
    }

    let mut all = Vec::new();
    for ChapterOutline { id, sittings, .. } in outline(content)? {
        all.extend(sittings.into_iter().map(|sitting| (id.clone(), sitting)));
    }
    match all.iter().find(|(_, sitting)| sitting.number == name) {
        None if !all.is_empty() => {
            Err(CliError::usage(format!("no sitting {name}; `swarmlab list --sittings` lists them")))
        }
        found => Ok(found.cloned()),
    }
}

/// Returns the outline of every chapter.
#[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's cache")]
pub fn outline(content: &Content) -> Result<Vec<ChapterOutline>, ContentError> {
    let parse = || content.all()?.into_iter().map(ChapterOutline::of).collect();
    let Some(cache) = matches!(content, Content::Embedded).then(lab_sandbox::cache_dir).flatten() else {
        return parse();
    };

    let path = cache.join(CACHE);
    let build = lab_sandbox::build_identity();
    let cached = fs::read(&path).ok().and_then(|json| serde_json::from_slice::<(String, _)>(&json).ok());
    if let Some((_, chapters)) = cached.filter(|(cached_build, _)| cached_build == build) {
        return Ok(chapters);
    }

    let chapters = parse()?;
    // A cache that can't be written only costs time.
    let _ = serde_json::to_vec(&(build, &chapters)).map(|json| atomic_file::write(&path, &json));
    Ok(chapters)
}
