//! Practice: opens incidents, and keeps the record from which the next one is chosen.
//!
//! An incident is written to the state directory as a small book with two labs. The learner's has only the ticket's exercise,
//! and is opened like any other. The second one has the set-up too, which no front end shows.

mod summary;

use std::collections::BTreeSet;

use lab::Completion;
use lab_incident::{Audience, Cause, Code, Level, Library, Next, Reason, Wish};

use crate::active_lab::ActiveLab;
use crate::class::join::Join;
use crate::consent::Consent;
pub use crate::incident::{LAB, OpenIncident, Record, now};
use crate::lifecycle::{self, OpenRequest};
use crate::progress_file::ProgressFile;
use lab_cluster::engine;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::incidents::{self, Incidents};
use lab_runner::outline::sittings_of;
pub use summary::{Summary, days_until};

/// Which incident to open.
#[derive(Debug, Default)]
pub struct Request<'r> {
    /// This very one.
    pub code: Option<Code>,
    /// A new one of this level.
    pub level: Option<Level>,
    /// A new one from this area.
    pub area: Option<&'r str>,
    /// A new one, even if the last one is unsolved.
    pub is_new: bool,
    /// The engine. The default is `embedded`, or that of the incident that is resumed.
    pub engine: Option<&'r str>,
}

/// Resumes the unsolved incident, or else sets up a new one from `content`. Any other lab is stopped.
pub fn open(content: &Content, request: &Request<'_>) -> Result<ActiveLab, CliError> {
    let record = Record::load()?;
    let asks_for_another = request.is_new || request.level.is_some() || request.area.is_some();
    let unsolved = OpenIncident::current()?.filter(|incident| incident.is_unsolved(&record));
    let resumed =
        unsolved.filter(|incident| !asks_for_another && request.code.is_none_or(|code| code == incident.code()));

    if resumed.is_none() {
        let incidents = Incidents::of(content)?;
        let engine = engine::by_name(request.engine.unwrap_or("embedded"))?;
        let code = choose(&incidents.library, content, &record, request, &|feature| engine.lacks(feature))?;
        let incident =
            incidents.library.compose(code, Audience::Learner).map_err(|found| CliError::diagnostics(&found))?;

        lifecycle::discard(LAB)?;
        OpenIncident::replace(&incident, &incidents.fixtures)?;
    }

    let is_new = resumed.is_none();
    let request = OpenRequest {
        chapter: Some(LAB),
        at: is_new.then_some(lab_incident::EXERCISE),
        fresh: is_new,
        engine: request.engine,
        consent: Consent::default(),
        join: &Join::default(),
        listen: None,
        labs: None,
    };
    Ok(lifecycle::open(&request)?.0)
}

fn choose(
    library: &Library,
    content: &Content,
    record: &Record,
    request: &Request<'_>,
    lacks: &dyn Fn(&str) -> Option<String>,
) -> Result<Code, CliError> {
    if let Some(reason) = library.requires().iter().find_map(|feature| lacks(feature)) {
        return Err(CliError::usage(format!("this machine can't run incidents: {reason}")));
    }
    let obstacle = |cause: &Cause| cause.requires.iter().find_map(|feature| lacks(feature));

    if let Some(code) = request.code {
        let unknown = |_| {
            CliError::usage(format!(
                "{code} isn't one of this book's incidents; it may be from a newer swarmlab, or need --labs"
            ))
        };
        return match library.causes_of(code).map_err(unknown)?.into_iter().find_map(obstacle) {
            Some(reason) => Err(CliError::usage(format!("this machine can't run the incident {code}: {reason}"))),
            None => Ok(code),
        };
    }

    request.area.map(|area| incidents::check_area(library, area)).transpose()?;
    let wish = Wish {
        studied: &studied(content)?,
        can_run: &|cause| obstacle(cause).is_none(),
        level: request.level,
        area: request.area,
        now: now(),
        chance: fastrand::u64(..),
    };

    let Next { code, reason } = library
        .next(&record.attempts, &wish)
        .ok_or_else(|| CliError::usage("no incident fits; try another level or area"))?;
    if reason == Reason::Unstudied {
        eprintln!("You haven't done the sitting that teaches this incident yet. The hints will get you through it.");
    }
    Ok(code)
}

/// Returns the numbers of the sittings that the learner has done.
fn studied(content: &Content) -> Result<BTreeSet<String>, CliError> {
    let progress_file = ProgressFile::load()?;
    let mut studied = BTreeSet::new();
    for id in content.ids()?.into_iter().filter(|id| progress_file.has_started(id)) {
        // A chapter that its author is editing mustn't prevent practice.
        let Ok((_, lab)) = content.lab(&id) else { continue };
        let progress = progress_file.progress(&lab);

        let sittings = sittings_of(content, &lab).into_iter();
        studied.extend(
            sittings
                .filter(|sitting| progress.completion_of(&lab, sitting) != Completion::Open)
                .map(|sitting| sitting.number),
        );
    }
    Ok(studied)
}
