//! What the Practice page shows: the open incident, its count of orders, and the learner's record.

use std::time::{Duration, Instant};

use lab::Lab;
use lab_incident::{Code, Library};
use serde_json::{Value, json};

use crate::homework::text;
use crate::state::AppState;
use lab_cluster::engine::Cluster;
use lab_learner::practice::{self, OpenIncident, Record, Summary, days_until};
use lab_learner::progress_file::ProgressFile;
use lab_runner::error::CliError;
use lab_runner::incidents::Incidents;

/// The board's entry for the count of orders.
pub const ORDERS: &str = "orders";
/// Each count starts a program on a node.
const COUNT_INTERVAL: Duration = Duration::from_secs(2);

/// What is carried between polls.
#[derive(Default)]
pub struct Practice {
    library: Option<Library>,
    /// The open incident's lab, which takes too long to parse for every poll.
    lab: Option<(Code, Lab)>,
    counted: Option<Instant>,
}

impl Practice {
    /// Publishes the page's entries. `cluster` is the incident's, if that is running.
    pub fn publish(&mut self, app: &AppState, progress_file: &ProgressFile, cluster: Option<&dyn Cluster>) {
        let view = OpenIncident::current().and_then(|incident| {
            self.publish_orders(app, incident.as_ref().zip(cluster));
            self.view(app, incident.as_ref(), progress_file)
        });
        app.show("practice", view.unwrap_or_else(|error| json!({ "error": error.to_string() })));
    }

    fn publish_orders(&mut self, app: &AppState, running: Option<(&OpenIncident, &dyn Cluster)>) {
        let Some((incident, cluster)) = running else { return app.show(ORDERS, Value::Null) };
        if self.counted.is_none_or(|counted| counted.elapsed() >= COUNT_INTERVAL) {
            app.show(ORDERS, json!(incident.counts(cluster)));
            self.counted = Some(Instant::now());
        }
    }

    fn view(
        &mut self,
        app: &AppState,
        incident: Option<&OpenIncident>,
        progress_file: &ProgressFile,
    ) -> Result<Value, CliError> {
        let library = match &mut self.library {
            Some(library) => library,
            empty => empty.insert(Incidents::of(&app.source.content)?.library),
        };
        let record = Record::load()?;
        let summary = Summary::of(library, &record, incident);

        let mut areas = json!(summary.areas);
        let causes = areas.as_array_mut().into_iter().flatten().filter_map(|area| area["met"].as_array_mut()).flatten();
        for cause in causes {
            cause["due"] = json!(cause["due"].as_i64().map(|due| days_until(due, practice::now())));
        }

        let incident = incident.filter(|incident| incident.attempt(&record).is_some());
        let incident = match incident {
            Some(incident) => Some(incident_view(incident, self.lab_of(incident)?, &record, progress_file)?),
            None => None,
        };
        Ok(json!({ "incident": incident, "headline": summary.sentence(), "areas": areas }))
    }

    fn lab_of(&mut self, incident: &OpenIncident) -> Result<&Lab, CliError> {
        let known = match self.lab.take().filter(|(code, _)| *code == incident.code()) {
            Some(known) => known,
            None => (incident.code(), incident.content().lab(practice::LAB)?.1),
        };
        Ok(&self.lab.insert(known).1)
    }
}

/// Has only the hints that were taken, and the debrief only once the incident is over.
fn incident_view(
    incident: &OpenIncident,
    lab: &Lab,
    record: &Record,
    progress_file: &ProgressFile,
) -> Result<Value, CliError> {
    let step = lab_runner::steps::find_step(lab, lab_incident::EXERCISE)?;
    let taken = progress_file.hints_taken(&lab.id, &step.id).min(step.hints.len());
    let debrief = incident.debrief(record);

    Ok(json!({
        "chapter": lab.id,
        "step": step.id,
        "code": incident.code(),
        "level": incident.code().level(),
        "ticket": text::without_pictures(&incident.ticket),
        "brief": text::without_pictures(&incident.brief),
        "checks": Vec::from_iter(step.checks.iter().map(|check| text::inline(&check.words))),
        "hints": Vec::from_iter(step.hints[..taken].iter().map(|hint| text::inline(hint))),
        "hintsLeft": step.hints.len() - taken,
        "sittings": if debrief.is_some() { incident.sittings() } else { Vec::new() },
        "debrief": debrief.as_deref().map(text::without_pictures),
    }))
}
