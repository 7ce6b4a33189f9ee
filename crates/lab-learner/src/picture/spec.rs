//! Reads a lab's `picture.toml`, in which its author says what the picture shows and withholds. The book's page
//! `picture.md` is the reference.

use lab::{Lab, StepKind};
use serde::{Deserialize, Serialize};

use lab_runner::content::{Content, ContentError};

const FORMAT_VERSION: u32 = 1;
/// The maximum size of the file.
const MAX_BYTES: usize = 16 << 10;
/// The maximum number of plots. Each costs a query every few seconds.
const MAX_PLOTS: usize = 4;

/// The contents of a `picture.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Spec {
    #[serde(rename = "format_version")]
    _version: u32,
    #[serde(default = "default_layers")]
    pub show: Vec<Layer>,
    #[serde(default, rename = "riddle")]
    pub riddles: Vec<Riddle>,
    #[serde(default, rename = "plot")]
    pub plots: Vec<Plot>,
    #[serde(default, rename = "figure")]
    pub figures: Vec<Figure>,
}

/// Something that the picture can show in addition to nodes, services and tasks.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Layer {
    Labels,
    Networks,
    Ports,
    Requests,
    Secrets,
    Versions,
    Volumes,
}

/// An exercise in which the learner has to find out something that the picture would show.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Riddle {
    pub exercise: String,
    /// The services whose details are withheld. A final `*` matches any ending.
    pub services: Vec<String>,
    #[serde(default)]
    pub also: Vec<Clue>,
}

/// Something that a riddle withholds in addition to its services' details.
#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Clue {
    Availability,
    Replicas,
    Volumes,
}

/// A PromQL query to plot.
#[derive(Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plot {
    pub title: String,
    /// The published port of the Prometheus API.
    pub port: u16,
    pub query: String,
    #[serde(default)]
    pub unit: String,
    /// The exercise that has to be solved before the plot is shown.
    pub after: Option<String>,
}

/// A moment at which the book shows the picture.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Figure {
    /// The step after which it's recorded.
    pub step: String,
    /// What the text points at: `quorum`, or a kind and a name, such as `node worker2`.
    pub highlight: Vec<String>,
}

/// An invalid `picture.toml`.
#[derive(Debug, thiserror::Error)]
#[error("labs/{lab}/picture.toml: {problem}")]
pub struct SpecError {
    lab: String,
    problem: Box<Problem>,
}

#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error(transparent)]
    Read(#[from] ContentError),
    #[error(transparent)]
    Syntax(#[from] toml::de::Error),
    #[error("the file has format_version {0}, but this swarmlab reads only version {FORMAT_VERSION}")]
    Version(u32),
    #[error("the file is larger than {MAX_BYTES} bytes")]
    TooLarge,
    #[error("a picture can have at most {MAX_PLOTS} plots")]
    TooManyPlots,
    #[error("the lab has no exercise `{id}`{help}")]
    NoExercise { id: String, help: String },
    #[error("the riddle `{0}` withholds nothing; name at least one service in `services`")]
    NoServices(String),
    #[error("a figure names the step `{0}`, which the lab doesn't have")]
    NoStep(String),
}

/// Returns the layers of a lab that names none.
pub fn default_layers() -> Vec<Layer> {
    vec![Layer::Ports]
}

/// Validates a lab's `picture.toml`, if it has one.
pub fn check(content: &Content, lab: &Lab) -> Result<(), SpecError> {
    load(content, lab).map(drop)
}

/// Reads a lab's `picture.toml`, if it has one.
pub fn load(content: &Content, lab: &Lab) -> Result<Option<Spec>, SpecError> {
    read(content, lab).map_err(|problem| SpecError { lab: lab.id.clone(), problem: Box::new(problem) })
}

fn read(content: &Content, lab: &Lab) -> Result<Option<Spec>, Problem> {
    let Some(text) = content.picture(&lab.id)? else { return Ok(None) };
    let spec = parse(&text)?;

    // A handout's copy of a chapter may lack some of the book's exercises.
    if !matches!(content, Content::Assignment(_)) {
        check_steps(&spec, lab)?;
    }
    Ok(Some(spec))
}

fn parse(text: &str) -> Result<Spec, Problem> {
    #[derive(Deserialize)]
    struct Header {
        format_version: u32,
    }

    if text.len() > MAX_BYTES {
        return Err(Problem::TooLarge);
    }
    // The version comes first, because a newer file may have keys that this version doesn't know.
    let Header { format_version } = toml::from_str(text)?;
    if format_version != FORMAT_VERSION {
        return Err(Problem::Version(format_version));
    }

    let spec: Spec = toml::from_str(text)?;
    if spec.plots.len() > MAX_PLOTS {
        return Err(Problem::TooManyPlots);
    }
    match spec.riddles.iter().find(|riddle| riddle.services.is_empty()) {
        Some(riddle) => Err(Problem::NoServices(riddle.exercise.clone())),
        None => Ok(spec),
    }
}

fn check_steps(spec: &Spec, lab: &Lab) -> Result<(), Problem> {
    if let Some(figure) = spec.figures.iter().find(|figure| lab.step(&figure.step).is_none()) {
        return Err(Problem::NoStep(figure.step.clone()));
    }

    let exercises = lab.steps.iter().filter(|step| step.kind == StepKind::Exercise);
    let known: Vec<&str> = exercises.map(|step| step.id.as_str()).collect();

    let of_plots = spec.plots.iter().filter_map(|plot| plot.after.as_ref());
    let mut named = spec.riddles.iter().map(|riddle| &riddle.exercise).chain(of_plots);
    match named.find(|id| !known.contains(&id.as_str())) {
        Some(id) => Err(Problem::NoExercise { id: id.clone(), help: lab::suggestion(id, &known) }),
        None => Ok(()),
    }
}
