//! The data files: the application, its causes, and harmless oddities. Their texts still have their placeholders.

use std::collections::BTreeMap;

use lab::Diagnostic;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use toml::Table;

const FORMAT_VERSION: i64 = 1;
/// The maximum size of one file, in bytes.
const MAX_BYTES: usize = 64 << 10;

/// `application.toml`
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Application {
    #[serde(rename = "format_version")]
    _version: i64,
    pub title: String,
    /// What every incident tells the learner below its ticket.
    pub brief: String,
    #[serde(default)]
    pub requires: Vec<String>,
    pub counter: Option<Counter>,
    #[serde(default)]
    pub values: Choices,
    #[serde(rename = "layout")]
    pub layouts: Vec<Layout>,
    /// Writes the files and creates the objects, which a cause may still change.
    #[serde(default)]
    pub prepare: Commands,
    pub deploy: Commands,
    /// The checks that show when `deploy` has taken effect.
    pub ready: Vec<Table>,
    /// Starts the traffic, once the first cause is in place.
    #[serde(default)]
    pub start: Commands,
    /// Replaces every task and deploys again. A repair has to survive that.
    pub renew: Commands,
    #[serde(default, rename = "symptom")]
    pub symptoms: BTreeMap<String, Table>,
    #[serde(rename = "check")]
    pub checks: Vec<Table>,
    /// What people try without having looked.
    #[serde(default)]
    pub blind: Vec<Answer>,
}

/// Where the application counts its requests. The response is JSON with the numbers `confirmed` and `failed`.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Counter {
    /// The node on which to ask.
    pub node: String,
    /// The address, as seen from that node.
    pub url: String,
}

pub(crate) type Commands = Vec<Line>;

#[derive(Debug, Clone, Deserialize)]
#[serde(untagged, expecting = "a command such as \"manager1$ docker node ls\", or a table { run, save }")]
pub(crate) enum Line {
    Plain(String),
    Saving { run: String, save: String },
}

pub(crate) type Choices = BTreeMap<String, Choice>;

/// The possible values of a placeholder.
#[derive(Debug, Clone, Deserialize)]
#[serde(untagged, expecting = "a text, a list of texts, or a range such as { from = 1, to = 9 }")]
pub(crate) enum Choice {
    Fixed(String),
    OneOf(Vec<String>),
    Number { from: u32, to: u32 },
}

/// One shape of the cluster.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Layout {
    pub name: String,
    /// As in `lab.toml`.
    pub cluster: Table,
    #[serde(default)]
    pub values: Choices,
}

/// `causes/NAME.toml`
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Cause {
    #[serde(rename = "format_version")]
    _version: i64,
    /// The file's name, without `.toml`.
    #[serde(skip)]
    pub name: String,
    /// What a code calls it.
    pub number: u8,
    /// The part of running a swarm that it belongs to, such as `networks`.
    pub area: String,
    /// The sitting that teaches it, such as `6.3`.
    pub sitting: Option<String>,
    /// What went wrong, in a few words. It has no placeholders.
    pub title: String,
    /// The features that it needs, as in `lab.toml`.
    #[serde(default)]
    pub requires: Vec<String>,
    /// Why a replay can't grade it, if that is so.
    pub not_for_classes: Option<String>,
    pub(crate) ticket: String,
    pub(crate) symptom: Symptom,
    /// The values of `@place@`.
    #[serde(default)]
    pub(crate) places: Vec<String>,
    /// The layouts that it works in. The default is all of them.
    #[serde(default)]
    pub(crate) layouts: Vec<String>,
    /// Keys to add to the layout's cluster.
    #[serde(default)]
    pub(crate) cluster: Table,
    /// Changes the application before it's deployed, and leaves it healthy.
    #[serde(default)]
    pub(crate) prepare: Commands,
    pub(crate) set_up: Commands,
    pub(crate) hints: [String; 3],
    pub(crate) explanation: String,
    pub(crate) prevention: String,
    pub(crate) evidence: Vec<Evidence>,
    #[serde(rename = "repair")]
    pub(crate) repairs: Vec<Answer>,
    #[serde(default)]
    pub(crate) wrong: Vec<Answer>,
    /// The blind recipes that can be a real cure.
    #[serde(default)]
    pub(crate) cured_by: Vec<String>,
    /// The causes that it may hide at level 3.
    #[serde(default)]
    pub(crate) hides: Vec<String>,
    #[serde(default, rename = "check")]
    pub(crate) checks: Vec<Table>,
}

/// A check whose `expect` holds once the trouble is over, and whose `during` holds until then.
#[derive(Debug, Clone, Deserialize)]
#[serde(untagged, expecting = "the name of one of the application's symptoms, or a check with `expect` and `during`")]
pub(crate) enum Symptom {
    Named(String),
    Own(Table),
}

/// One link in the chain from the ticket to the cause.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Evidence {
    pub run: String,
    /// A part of the output.
    pub shows: String,
    pub means: String,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Answer {
    pub name: String,
    pub run: Commands,
}

/// `oddities/NAME.toml`
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Oddity {
    #[serde(rename = "format_version")]
    _version: i64,
    #[serde(skip)]
    pub name: String,
    pub set_up: Commands,
    /// Why it's harmless, for the debrief.
    pub note: String,
}

/// Parses one of the files. `path` names it in the error.
pub(crate) fn parse<T: DeserializeOwned>(path: &str, text: &str) -> Result<T, Diagnostic> {
    if text.len() > MAX_BYTES {
        let found = format!("the file is too large ({} bytes)", text.len());
        return Err(Diagnostic::new(path, 1, found, format!("at most {MAX_BYTES} bytes")));
    }

    let text = lab::unix_text(text);
    let mut found = Vec::new();
    let mut sink = lab::table::Sink::new(path, &text, &mut found);
    // The version comes first, because a newer file may have keys that this version doesn't know.
    if let Some(document) = sink.parse(&text) {
        let top = lab::table::Table::new("the file", 1, document.get_ref());
        if top.integer("format_version", 0..=i64::MAX, &mut sink).is_some_and(|version| version != FORMAT_VERSION) {
            let expected = "`format_version = 1` (upgrade swarmlab to read newer formats)";
            sink.report(top.line_of("format_version", &sink), "unsupported `format_version`", expected);
        }
    }
    if let Some(first) = found.into_iter().next() {
        return Err(first);
    }

    toml::from_str(&text).map_err(|error| {
        let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
        let line = before.matches('\n').count() + 1;
        Diagnostic::new(path, line, error.message(), "the keys that the book's page \"Incidents of your own\" lists")
    })
}
