//! Finds a chapter's sittings: stretches of about half an hour, at any of which a reader can begin.
//!
//! ```text
//! > **Sitting 3.2** · core path · 25 minutes
//! >
//! > Does the shop stay open when a machine dies?
//!
//! > **A place to stop.** Yes, with fewer replicas for half a minute.
//! ```

use core::ops::Range;
use std::collections::BTreeSet;

use pulldown_cmark::{Event, Parser, Tag};

use crate::diagnostic::{Diagnostic, Lines};
use crate::model::{Lab, Step};

const OPENER: &str = "> **Sitting ";
const STOP: &str = "> **A place to stop.**";
const CORE: &str = "core path";
const DEEPER: &str = "going deeper";

/// A part of a chapter that answers one question.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Sitting {
    /// The chapter's number and its own, such as `3.2`.
    pub number: String,
    /// Whether it's on the core path.
    pub core: bool,
    /// The author's estimate of a reader's time.
    pub minutes: u32,
    /// The question, in Markdown.
    pub question: String,
    /// The ids of its steps. There is at least one.
    pub steps: Vec<String>,
    /// The bytes of the chapter that open it.
    #[serde(skip)]
    pub opener: Range<usize>,
    /// The bytes of its place to stop.
    #[serde(skip)]
    pub stop: Option<Range<usize>>,
}

impl Sitting {
    /// Returns `core path` or `going deeper`.
    pub fn path(&self) -> &'static str {
        if self.core { CORE } else { DEEPER }
    }

    /// Returns whether a step belongs to it.
    pub fn contains(&self, step: &Step) -> bool {
        self.steps.contains(&step.id)
    }

    /// Returns a key that sorts sittings by their numbers, so that `3.4` comes before `10.1`, whichever lab they are in.
    pub fn rank(&self) -> Vec<u8> {
        self.number.split('.').filter_map(|part| part.parse().ok()).collect()
    }

    fn parse(quote: &str, opener: Range<usize>) -> Option<Self> {
        let (head, rest) = quote.strip_prefix(OPENER)?.split_once('\n')?;
        let (number, facts) = head.split_once("** · ")?;
        let (path, time) = facts.split_once(" · ")?;
        let minutes = time.trim_end().strip_suffix(" minutes")?.parse::<u16>().ok()?.into();

        let words: Vec<&str> = rest.lines().flat_map(|line| line.trim_start_matches('>').split_whitespace()).collect();
        let is_number = number.split('.').all(|part| part.parse::<u8>().is_ok());
        (is_number && [CORE, DEEPER].contains(&path) && !words.is_empty()).then(|| Self {
            number: number.to_owned(),
            core: path == CORE,
            minutes,
            question: words.join(" "),
            steps: Vec::new(),
            opener,
            stop: None,
        })
    }
}

impl Lab {
    /// Returns the chapter's sittings, if it has any, or the first one that is malformed.
    ///
    /// `text` must be the chapter that the lab was parsed from. `path` names it in the diagnostic.
    pub fn sittings(&self, path: &str, text: &str) -> Result<Vec<Sitting>, Diagnostic> {
        let error =
            |at: usize, found: &str, expected: &str| Diagnostic::new(path, Lines::new(text).at(at), found, expected);

        let mut sittings: Vec<Sitting> = Vec::new();
        let events = Parser::new(text).into_offset_iter();
        for (_, range) in events.filter(|(event, _)| matches!(event, Event::Start(Tag::BlockQuote(_)))) {
            let quote = &text[range.clone()];
            if quote.starts_with(OPENER) && quote.contains("** · ") {
                let form = "`> **Sitting 3.2** · core path · 25 minutes` (or `going deeper`), and a question below it";
                let sitting = Sitting::parse(quote, range.clone());
                sittings.push(sitting.ok_or_else(|| error(range.start, "a malformed sitting", form))?);
            } else if let Some(last) = sittings.last_mut().filter(|_| quote.starts_with(STOP)) {
                last.stop = Some(range);
            }
        }

        for step in &self.steps {
            if let Some(sitting) = sittings.iter_mut().rfind(|sitting| sitting.opener.start < step.block.start) {
                sitting.steps.push(step.id.clone());
            }
        }
        match sittings.iter().find(|sitting| sitting.steps.is_empty()) {
            Some(empty) => Err(error(empty.opener.start, "a sitting without steps", "a step before the next sitting")),
            None => Ok(sittings),
        }
    }

    /// Returns the steps that bring a new cluster to the start of `step`: its sitting's starting state, and then the sitting's
    /// earlier steps. A lab without sittings counts as one.
    pub fn set_up(&self, sittings: &[Sitting], step: &Step) -> Vec<&Step> {
        self.route(sittings.iter().find(|sitting| sitting.contains(step)), step)
    }

    /// Returns the steps that a cluster has been through at the start of `step`, if the reader began at the sitting `from`, or
    /// else at the first step.
    ///
    /// A sitting's starting state consists of the earlier steps that it or a later sitting needs, so the reader can read on.
    pub fn route(&self, from: Option<&Sitting>, step: &Step) -> Vec<&Step> {
        let first = from.and_then(|sitting| self.step(sitting.steps.first()?)).map_or(1, |first| first.number);

        // A step needs only earlier ones, so one pass backwards also finds the indirect needs.
        let mut needed = BTreeSet::new();
        for later in self.steps.iter().rev() {
            if later.number >= first || needed.contains(&later.id) {
                needed.insert(&later.id);
                needed.extend(&later.needs);
            }
        }
        self.steps.iter().filter(|earlier| earlier.number < step.number && needed.contains(&earlier.id)).collect()
    }
}
