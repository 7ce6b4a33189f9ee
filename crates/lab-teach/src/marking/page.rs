//! Answers the marking page's requests. One assignment is in memory at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use classroom::report::term;
use classroom::report::{Badge, Results, Subject};
use lab_runner::assignment::{COURSE, course_of};
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::paths::resolve;
use serde::Deserialize;
use serde_json::{Value, json};

use super::course::{Course, Part};
use super::{Action, Marker, Summary};
use crate::gradebook;
use crate::grader::reports::{self, Written};

#[derive(Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
enum Request {
    Queue,
    Item {
        item: String,
    },
    /// Each item comes with the state in which the page showed it.
    Decide {
        items: Vec<(String, Option<String>)>,
        action: Action,
        comment: String,
        /// Whether it isn't for the student's partners.
        #[serde(default)]
        alone: bool,
    },
    Attachment {
        item: String,
        path: String,
    },
    Undo {
        decisions: Vec<String>,
    },
    Class,
    Term,
    Files,
    Download {
        name: String,
    },
}

/// The assignments that a marking page can show.
pub struct Desk {
    content: Content,
    author: String,
    course: Course,
    out: Option<PathBuf>,
    /// The part that the page starts with.
    first: usize,
    open: Option<(usize, Marker)>,
    /// Whether the open assignment's reports lack a decision.
    is_dirty: bool,
    /// The other assignments' marks by folder, each with the time of the last change to its files.
    summaries: BTreeMap<PathBuf, (Option<SystemTime>, Option<Summary>)>,
}

impl Desk {
    /// Opens an assignment, or the last graded assignment of a course.
    pub fn open(dir: &Path, out: Option<&Path>, author: &str, content: Content) -> Result<Self, CliError> {
        let dir = resolve(dir);
        let course =
            if dir.join(COURSE).is_file() { Some(dir.clone()) } else { course_of(&dir).filter(|_| out.is_none()) };
        let course = course.as_deref().map_or_else(|| Ok(Course::of_assignment(&dir)), Course::read)?;
        let parts = &course.parts;
        let first =
            parts.iter().position(|part| part.dir == dir).or_else(|| parts.iter().rposition(Part::has_gradebook));
        let first =
            first.ok_or_else(|| CliError::usage("the course has no work yet; run `swarmlab grade DOWNLOAD` first"))?;

        let out = out.map(resolve);
        let open = Some((first, Marker::open(&parts[first].dir, out.as_deref(), Some(author), &content)?));
        let author = author.to_owned();
        Ok(Self { content, author, course, out, first, open, is_dirty: false, summaries: BTreeMap::new() })
    }

    /// Writes the reports, if they lack a decision.
    pub fn finish(&mut self) -> Result<(), CliError> {
        if let Some((_, marker)) = self.open.as_mut().filter(|_| self.is_dirty) {
            marker.refresh(&self.content)?;
            marker.write_reports(false)?;
        }
        self.is_dirty = false;
        Ok(())
    }

    /// Returns the options that select a request's assignment in `swarmlab grade` and `swarmlab mark`.
    pub fn options(&self, request: &Value) -> Result<Vec<OsString>, CliError> {
        let mut options = vec!["--assignment".into(), self.course.parts[self.part_of(request)?].dir.clone().into()];
        options.extend(self.out.iter().flat_map(|out| ["--out".into(), out.into()]));
        Ok(options)
    }

    /// Answers a request. It names its assignment, because two tabs may show different ones.
    pub fn answer(&mut self, request: &Value) -> Result<Value, CliError> {
        let at = self.part_of(request)?;
        if self.open.as_ref().is_some_and(|(open, _)| *open != at) {
            self.finish()?;
            self.open = None;
        }
        let mut marker = match self.open.take() {
            Some((_, marker)) => marker,
            None => Marker::open(&self.course.parts[at].dir, self.out.as_deref(), Some(&self.author), &self.content)?,
        };

        let answer = self.answer_with(&mut marker, at, request);
        self.open = Some((at, marker));
        answer
    }

    fn part_of(&self, request: &Value) -> Result<usize, CliError> {
        let Some(name) = request["assignment"].as_str().filter(|name| !name.is_empty()) else { return Ok(self.first) };
        let unknown = || {
            CliError::usage(format!(
                "there is no assignment `{name}` here; open the address that `swarmlab mark` printed"
            ))
        };
        self.course.parts.iter().position(|part| part.name() == name).ok_or_else(unknown)
    }

    fn answer_with(&mut self, marker: &mut Marker, at: usize, request: &Value) -> Result<Value, CliError> {
        marker.refresh(&self.content)?;
        match Request::deserialize(request).map_err(CliError::other)? {
            Request::Queue => Ok(self.overview(marker, at)),
            Request::Item { item } => Ok(json!(marker.item(&marker.find(&item)?))),
            Request::Attachment { item, path } => {
                let files = marker.handed_in(&marker.find(&item)?);
                Ok(BASE64_STANDARD.encode(files.get(&path).ok_or_else(|| CliError::usage("no such file"))?).into())
            }
            Request::Decide { items, action, comment, alone } => {
                for (name, state) in &items {
                    if state.is_some() && marker.find(name).ok().map(|subject| marker.state_of(&subject)) != *state {
                        return Err(CliError::usage(format!(
                            "`{name}` has changed since you opened it, so nothing was saved"
                        )));
                    }
                }
                let names: Vec<String> = items.into_iter().map(|(name, _)| name).collect();
                let decisions = marker.decide_for(&names, &action, &comment, alone)?;
                self.is_dirty = true;
                Ok(decisions.into_iter().map(|decision| decision.id).collect())
            }
            Request::Undo { decisions } => {
                self.is_dirty = true;
                decisions.iter().try_for_each(|id| marker.undo(id).map(drop))?;
                Ok(json!([]))
            }
            Request::Class => Ok(class(marker)),
            Request::Term => self.term(marker, at),
            Request::Files => {
                let (Written { uploads, published, .. }, results) = self.uploads(marker)?;
                let advice: BTreeMap<_, _> = published
                    .iter()
                    .flat_map(|one| &one.differences)
                    .map(|one| (one.remedy, one.remedy.advice()))
                    .collect();
                Ok(json!({
                    "uploads": uploads,
                    "published": published,
                    "advice": advice,
                    "warnings": results.warnings,
                    "undecided": results.undecided,
                    "files": marker.files(),
                }))
            }
            Request::Download { name } => {
                let (Written { uploads, .. }, _) = self.uploads(marker)?;
                let (name, _) = uploads
                    .iter()
                    .find(|(offered, _)| *offered == name)
                    .ok_or_else(|| CliError::usage("no such file"))?;
                let bytes = fs::read(marker.out.join(name)).map_err(CliError::io("cannot read the report"))?;
                Ok(BASE64_STANDARD.encode(bytes).into())
            }
        }
    }

    fn overview(&self, marker: &Marker, at: usize) -> Value {
        let students = marker.results.class.grades.iter().take(marker.class.roster.students.len());
        json!({
            "assignment": self.course.parts[at].name(),
            "assignments": Vec::from_iter(self.course.parts.iter().filter(|part| part.has_gradebook()).map(Part::name)),
            "title": marker.class.assignment.title,
            "author": self.author,
            "students": Vec::from_iter(students.map(|grade| (&grade.student.id, grade.student.shown(), !grade.submission.is_empty()))),
            "queue": marker.queue(),
        })
    }

    /// Writes the reports, and offers the table of points too.
    fn uploads(&mut self, marker: &mut Marker) -> Result<(Written, Results), CliError> {
        let (mut written, results) = marker.write_reports(false)?;
        self.is_dirty = false;
        written.uploads.push((reports::TABLE, "all points, for your spreadsheet".into()));
        Ok((written, results))
    }

    fn term(&mut self, marker: &Marker, open: usize) -> Result<Value, CliError> {
        let term = Course::term(&[self.course.reread()?], |_, part| {
            if part.dir == self.course.parts[open].dir {
                return Ok(Some(Summary::of(&marker.results)));
            }

            let changed = last_change(&part.dir);
            if self.summaries.get(&part.dir).is_none_or(|(known, _)| *known != changed) {
                self.summaries.insert(part.dir.clone(), (changed, part.summary(&self.content)?));
            }
            Ok(self.summaries[&part.dir].1.clone())
        })?;
        Ok(json!({ "csv": term::csv_of(&term.rows), "rows": term.rows }))
    }
}

/// Returns when anything last changed in an assignment's folder, its gradebook or its course.
fn last_change(dir: &Path) -> Option<SystemTime> {
    let entries =
        [dir.to_owned(), dir.join(gradebook::DIR), dir.join("..")].into_iter().flat_map(fs::read_dir).flatten();
    entries.filter_map(|entry| entry.ok()?.metadata().ok()?.modified().ok()).max()
}

/// Returns the class by exercise. A cell has its text and its outcome.
fn class(marker: &Marker) -> Value {
    let results = &marker.results;
    let open: BTreeSet<&Subject> = results.matters().iter().map(|matter| &matter.subject).collect();

    let mut rows = Vec::new();
    for grade in &results.class.grades {
        let id = &grade.student.id;
        let cells = grade.exercises.iter().map(|exercise| {
            let points = exercise.points.filter(|_| !open.contains(&Subject::Answer(id.clone(), exercise.id.clone())));
            points.map_or(("open".to_owned(), "open"), |points| (points.to_string(), Badge::of(exercise).word))
        });
        rows.push(json!({ "id": id, "name": grade.student.shown(), "cells": Vec::from_iter(cells), "total": marker.total(grade) }));
    }
    json!({ "exercises": results.class.assignment.exercises, "most": results.class.assignment.most, "rows": rows })
}
