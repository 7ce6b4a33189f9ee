//! Takes the picture at the steps that a lab's `picture.toml` names, while its chapter runs.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use lab::Lab;

use super::{plot, svg};
use lab_cluster::engine::Cluster;
use lab_learner::picture::look;
use lab_learner::picture::model::Picture;
use lab_learner::picture::observe::ClusterView;
use lab_learner::picture::spec::{self, Spec};
use lab_runner::content::Content;
use lab_runner::error::CliError;

/// How long the picture must stay the same, and how long to wait for that. A crash loop never settles.
const STEADY: Duration = Duration::from_secs(3);
const MAX_WAIT: Duration = Duration::from_secs(40);
/// How long a plot gets to show a step's effect.
const PLOT_WAIT: Duration = Duration::from_secs(30);

/// The figures of one run of a chapter.
pub struct Figures {
    spec: Spec,
    seen: ClusterView,
    /// By step: the SVG, or the highlighted object that wasn't there.
    drawn: BTreeMap<String, Result<String, String>>,
}

impl Figures {
    /// Returns `None` if the lab declares no figures.
    pub fn of(content: &Content, lab: &Lab) -> Result<Option<Self>, CliError> {
        let spec = spec::load(content, lab).map_err(CliError::other)?.filter(|spec| !spec.figures.is_empty());
        let seen = ClusterView { nodes: lab.cluster.nodes(), ..ClusterView::default() };
        Ok(spec.map(|spec| Self { spec, seen, drawn: BTreeMap::new() }))
    }

    /// Looks at the cluster after a step has passed. Call it for every step, because a picture without a quorum shows who the
    /// managers were.
    pub fn step_passed(&mut self, cluster: &dyn Cluster, step: &str) {
        let mut picture = look(&mut self.seen, cluster, &self.spec.show);
        let Some(figure) = self.spec.figures.iter().find(|figure| figure.step == step) else { return };

        let plots = self.spec.plots.iter().filter(|plot| figure.highlight.contains(&format!("plot {}", plot.title)));
        let plots: Vec<_> = plots.map(|plot| (plot.clone(), None)).collect();
        let began = Instant::now();
        loop {
            std::thread::sleep(if plots.is_empty() { STEADY } else { PLOT_WAIT });
            let before = std::mem::replace(&mut picture, look(&mut self.seen, cluster, &self.spec.show));
            if (picture == before && !is_changing(&picture)) || began.elapsed() > MAX_WAIT {
                break;
            }
        }

        let charts = plot::fetch(cluster, plots);
        self.drawn.insert(step.to_owned(), svg::draw(&picture, &charts, &figure.highlight));
    }

    /// Returns each figure's step, with its SVG or the reason why there is none.
    pub fn finish(&self) -> impl Iterator<Item = (&str, Result<&str, CliError>)> {
        self.spec.figures.iter().map(|spec::Figure { step, .. }| {
            let problem = match self.drawn.get(step) {
                Some(Ok(svg)) => return (step.as_str(), Ok(svg.as_str())),
                Some(Err(absent)) => {
                    format!("the picture has no `{absent}`; correct `highlight` or `show` in picture.toml")
                }
                None => "the step didn't pass".to_owned(),
            };
            (step.as_str(), Err(CliError::usage(format!("cannot draw the figure of `{step}`: {problem}"))))
        })
    }
}

fn is_changing(picture: &Picture) -> bool {
    let is_updating = picture.services.iter().any(|service| service.update.as_deref() == Some("updating"));
    let mut tasks = picture.services.iter().flat_map(|service| &service.tasks);
    is_updating
        || tasks
            .any(|task| !matches!(&*task.state, "running" | "pending" | "complete" | "exited" | "failed" | "rejected"))
}
