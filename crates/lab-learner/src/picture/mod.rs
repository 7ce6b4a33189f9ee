//! The model of the cluster's picture, which the page shows as a drawing and `learn` as text.
//!
//! `observe` asks the nodes, `draw` turns their answers into the `model`, and `riddle` withholds what would give an exercise away.
#![allow(missing_docs, reason = "most fields are named as in Docker's API, and the others have a comment")]

pub mod draw;
pub mod job;
pub mod model;
pub mod observe;
pub mod riddle;
pub mod spec;
pub mod text;

use crate::active_lab::ActiveLab;
use job::block_on;
use lab_cluster::engine::Cluster;
use lab_runner::error::CliError;
use model::Picture;
use observe::{ClusterView, Socket};
use spec::{Layer, Spec};

/// Takes pictures of the open lab's nodes and tasks.
pub struct Camera {
    active: ActiveLab,
    spec: Option<Spec>,
    seen: ClusterView,
}

impl Camera {
    pub fn new(active: ActiveLab) -> Self {
        // `verify` reports a damaged `picture.toml`. Without one, more is withheld.
        let spec = spec::load(&active.content, active.source()).ok().flatten();
        let seen = ClusterView { nodes: active.lab.cluster.nodes(), ..ClusterView::default() };
        Self { active, spec, seen }
    }

    /// Returns the picture as the learner may see it. That takes a few seconds if a node hangs, and fails if the lab is off.
    pub fn take(&mut self) -> Result<Picture, CliError> {
        self.active.refresh()?;
        let layers = self.spec.as_ref().map_or_else(spec::default_layers, |spec| spec.show.clone());
        let mut picture = look(&mut self.seen, &*self.active.cluster()?, &layers);

        let progress = self.active.source_progress();
        riddle::withhold(&mut picture, self.spec.as_ref(), self.active.source(), &progress, &self.seen.broken);
        Ok(picture)
    }
}

/// Asks every node once, and draws the result. `seen` remembers the managers for a time when none answers.
pub fn look(seen: &mut ClusterView, cluster: &dyn Cluster, layers: &[Layer]) -> Picture {
    seen.broken = cluster.broken().unwrap_or_default();
    let running = seen.nodes.iter().filter(|name| !seen.is_off(name));
    let sockets: Vec<Socket> = running.filter_map(|name| Some((name.clone(), cluster.socket(name).ok()?))).collect();

    let local = |socket: &Socket| Some((socket.0.clone(), block_on(observe::local(socket, layers))?.ok()?));
    seen.local = sockets.iter().filter_map(local).collect();
    if let Some(answer) = block_on(observe::swarm(&sockets, None, layers)) {
        seen.set_swarm(answer);
    }
    draw::draw(seen, layers)
}
