//! The thread that keeps the picture up to date while pages are connected.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant, SystemTime};

use futures_util::future::join_all;
use lab::{Lab, Progress};
use serde_json::Value;

use super::plot::{self, Chart};
use super::schedule::{IDLE_FACTOR, Schedule};
use super::trace::{Outcome, Trace};
use crate::picture_request::PictureRequest;
use crate::state::AppState;
use lab_cluster::engine::Cluster;
use lab_cluster::engine::events::Events;
use lab_cluster::inspect::Swarm;
use lab_learner::picture::draw::draw;
use lab_learner::picture::job::{Job, block_on};
use lab_learner::picture::model::{Picture, to_json};
use lab_learner::picture::observe::{self, ClusterView, Refusals, Socket};
use lab_learner::picture::riddle;
use lab_learner::picture::spec::{self, Layer, Spec};
use lab_learner::progress_file::ProgressFile;

/// The picture's entries on the board.
const PICTURE: &str = "picture";
const REQUEST: &str = "picture:request";
pub const PLOTS: &str = "picture:plots";

/// The maximum number of waiting requests. Further ones are dropped.
const MAX_QUEUED: usize = 8;
/// The longest sleep. Nodes' events end it early, but injected faults and pages' requests don't.
const TICK: Duration = Duration::from_millis(200);
/// The longest sleep while the managers are about to answer.
const BUSY_TICK: Duration = Duration::from_millis(25);
/// How often to look for a running lab while there is none.
const LAB_INTERVAL: Duration = Duration::from_millis(600);
/// The longest interval between looks at the injected faults.
const MAX_FAULT_INTERVAL: Duration = Duration::from_secs(3);
/// How long to wait for the managers or for a response before drawing without them.
const GRACE: Duration = Duration::from_millis(100);
/// Plots are fetched at intervals of at least this multiple of the time that it takes.
const PLOT_COOLDOWN_FACTOR: u32 = 30;

/// A handle to the picture's thread.
pub struct PictureThread(SyncSender<Option<PictureRequest>>);

impl PictureThread {
    /// Starts the thread, which sleeps until it's woken.
    pub fn spawn(app: &Arc<AppState>) -> Self {
        let (sender, requests) = sync_channel(MAX_QUEUED);
        let app = Arc::clone(app);
        std::thread::spawn(move || run(&app, &requests));
        Self(sender)
    }

    /// Tells the thread that a page has connected.
    pub fn wake(&self) {
        let _ = self.0.try_send(None);
    }

    /// Queues a page's request.
    pub fn handle(&self, request: PictureRequest) {
        let _ = self.0.try_send(Some(request));
    }
}

fn run(app: &AppState, requests: &Receiver<Option<PictureRequest>>) {
    while requests.recv().is_ok() {
        while app.has_pages() {
            match Follower::attach(app) {
                Some(mut follower) => while app.has_pages() && follower.turn(requests).is_some() {},
                None => drop(requests.recv_timeout(LAB_INTERVAL)),
            }
            for entry in [PICTURE, REQUEST, PLOTS] {
                app.show(entry, Value::Null);
            }
        }
    }
}

/// Follows one running lab. Methods that return an `Option` return `None` once that lab is gone.
struct Follower<'a> {
    app: &'a AppState,
    lab: Arc<Lab>,
    cluster: Arc<dyn Cluster>,
    sockets: Vec<Socket>,
    spec: Result<Option<Spec>, spec::SpecError>,
    progress: Progress,

    events: Events,
    schedule: Schedule,
    /// When the progress file was written, and the number of actions in pages.
    activity: (Option<SystemTime>, usize),
    faults_due: Instant,
    /// The sockets of the nodes that have had an event since they were queried.
    stale: BTreeSet<PathBuf>,

    seen: ClusterView,
    shown: Picture,
    swarm: Job<(Result<Swarm, Refusals>, Duration)>,
    trace: Option<Trace>,
    response: Job<Outcome>,
    charts: Job<(Vec<Chart>, Duration)>,
    charts_due: Instant,
}

impl<'a> Follower<'a> {
    fn attach(app: &'a AppState) -> Option<Self> {
        let active = app.active().ok()?;
        let cluster: Arc<dyn Cluster> = active.cluster().ok()?.into();
        let broken = cluster.broken().ok()?;
        let nodes: Vec<String> = cluster.nodes().iter().map(|node| node.name.clone()).collect();
        let sockets: Vec<Socket> =
            nodes.iter().filter_map(|name| Some((name.clone(), cluster.socket(name).ok()?))).collect();

        let mut events = Events::default();
        events.listen_to(sockets.iter().map(|(_, socket)| socket.clone()));

        Some(Self {
            app,
            spec: spec::load(&active.content, active.source()),
            progress: active.source_progress(),
            lab: Arc::clone(active.source()),
            cluster,
            sockets,
            events,
            schedule: Schedule::new(Instant::now()),
            activity: (None, 0),
            faults_due: Instant::now(),
            stale: BTreeSet::new(),
            seen: ClusterView { nodes, broken, ..ClusterView::default() },
            shown: Picture::default(),
            swarm: Job::default(),
            trace: None,
            response: Job::default(),
            charts: Job::default(),
            charts_due: Instant::now(),
        })
    }

    /// Sleeps for up to a tick, and then does whatever is due. Returns `None` once the lab is gone.
    fn turn(&mut self, requests: &Receiver<Option<PictureRequest>>) -> Option<()> {
        let expects_answer_soon = self.swarm.is_running() && !self.seen.is_leaderless();
        let tick = if expects_answer_soon { BUSY_TICK } else { TICK };
        let changed_nodes = self.events.wait(self.schedule.delay(Instant::now()).min(tick));
        if self.notice_activity()? || self.notice_faults()? || !changed_nodes.is_empty() {
            self.stale.extend(changed_nodes);
            self.schedule.trigger(Instant::now());
        }

        // If the managers have answered an earlier query, show that. Otherwise, start a new query when one is due.
        let is_due = self.schedule.delay(Instant::now()).is_zero();
        if let Some((answer, took)) = self.swarm.take(Duration::ZERO) {
            let was_leaderless = self.seen.is_leaderless();
            self.seen.set_swarm(answer);
            // Waiting for a leader costs no CPU time.
            let cost = if was_leaderless || self.seen.is_leaderless() { Duration::ZERO } else { took };
            let picture_changed = self.publish()?;
            // A query that was due is skipped in this turn. Counting that as a change keeps the next interval short.
            self.schedule.record(Instant::now(), cost, picture_changed || is_due);
        } else if is_due {
            let began = Instant::now();
            self.query()?;
            let picture_changed = self.publish()?;
            self.schedule.record(Instant::now(), began.elapsed(), picture_changed);
        }

        self.update_trace(requests);
        self.update_charts();
        Some(())
    }

    /// Returns whether the learner has done something since the last call, and if so reloads their progress.
    fn notice_activity(&mut self) -> Option<bool> {
        let activity = (ProgressFile::modified(), self.app.position().1);
        if std::mem::replace(&mut self.activity, activity) == activity {
            return Some(false);
        }

        let active = self.app.active().ok().filter(|active| Arc::ptr_eq(active.source(), &self.lab))?;
        self.progress = active.source_progress();
        Some(true)
    }

    /// Returns whether a fault has been injected or healed, which produces no event.
    fn notice_faults(&mut self) -> Option<bool> {
        let began = Instant::now();
        if began < self.faults_due {
            return Some(false);
        }

        let broken = self.cluster.broken().ok()?;
        self.faults_due = began + (began.elapsed() * IDLE_FACTOR).min(MAX_FAULT_INTERVAL);
        Some(broken != self.seen.broken)
    }

    fn spec(&self) -> Option<&Spec> {
        self.spec.as_ref().ok()?.as_ref()
    }

    fn layers(&self) -> Vec<Layer> {
        self.spec().map_or_else(spec::default_layers, |spec| spec.show.clone())
    }

    /// Queries the managers, and the nodes that have changed.
    fn query(&mut self) -> Option<()> {
        self.seen.broken = self.cluster.broken().ok()?;
        let running: Vec<Socket> = self.sockets.iter().filter(|(name, _)| !self.seen.is_off(name)).cloned().collect();

        let grace = if self.swarm.is_running() { Duration::ZERO } else { GRACE };
        self.ask_managers(running.clone());
        self.query_nodes(&running);
        if let Some((answer, _)) = self.swarm.take(grace) {
            self.seen.set_swarm(answer);
        }
        Some(())
    }

    fn ask_managers(&mut self, running: Vec<Socket>) {
        let layers = self.layers();
        let last = self.seen.swarm.as_ref().map(|swarm| &swarm.source).or(self.seen.nodes.first());
        // During a partition, the manager that answered last may hang, so ask all of them at once.
        let last = last.filter(|_| self.shown.nodes.iter().all(|node| node.side == 0)).cloned();

        self.swarm.start(move || {
            let began = Instant::now();
            let answer = block_on(observe::swarm(&running, last.as_deref(), &layers));
            (answer.unwrap_or(Err(Refusals::new())), began.elapsed())
        });
    }

    fn query_nodes(&mut self, running: &[Socket]) {
        let layers = self.layers();
        let stale = std::mem::take(&mut self.stale);
        let local = &mut self.seen.local;
        local.retain(|node, _| running.iter().any(|(name, socket)| name == node && !stale.contains(socket)));

        let missing: Vec<&Socket> = running.iter().filter(|(name, _)| !local.contains_key(name)).collect();
        let answers = block_on(join_all(missing.iter().map(|socket| observe::local(socket, &layers))));
        for ((name, _), answer) in missing.into_iter().zip(answers.unwrap_or_default()) {
            local.extend(answer.ok().map(|found| (name.clone(), found)));
        }
    }

    /// Draws the picture, and returns whether it has changed.
    fn publish(&mut self) -> Option<bool> {
        // Read the faults last. Otherwise, the effects of a secret fault could be drawn before the fault is known.
        self.seen.broken = self.cluster.broken().ok()?;
        if self.shown.nodes.is_empty() && self.swarm.is_running() {
            return Some(false);
        }

        let mut picture = draw(&self.seen, &self.layers());
        riddle::withhold(&mut picture, self.spec(), &self.lab, &self.progress, &self.seen.broken);
        picture.error = self.spec.as_ref().err().map(ToString::to_string);

        let changed = picture != self.shown;
        if changed {
            self.app.show(PICTURE, to_json(&picture));
            self.shown = picture;
        }
        Some(changed)
    }

    /// Sends the learner's requests, one at a time.
    fn update_trace(&mut self, requests: &Receiver<Option<PictureRequest>>) {
        let shows_requests = self.shown.layers.contains(&Layer::Requests);
        let request = if self.response.is_running() { None } else { requests.try_iter().flatten().next() };

        if !shows_requests || matches!(request, Some(PictureRequest::Clear)) {
            self.trace = None;
        } else if let Some(PictureRequest::Send { node, route }) = request {
            let mut trace = Trace::new(&node, route, self.trace.take());
            let probe = trace.prepare(&*self.cluster, &self.seen);
            let cluster = Arc::clone(&self.cluster);
            self.response.start(move || probe?.send(&*cluster));
            self.trace = Some(trace);
        } else if !self.response.is_running() {
            return;
        }

        if let Some(outcome) = self.response.take(GRACE)
            && let Some(trace) = &mut self.trace
        {
            trace.finish(outcome, &self.seen);
        }
        self.app.show(REQUEST, to_json(&self.trace));
    }

    fn update_charts(&mut self) {
        if let Some((charts, took)) = self.charts.take(Duration::ZERO) {
            self.app.show(PLOTS, to_json(&charts));
            self.charts_due = Instant::now() + (took * PLOT_COOLDOWN_FACTOR).clamp(plot::STEP, plot::STEP * 6);
        }

        let is_due = Instant::now() >= self.charts_due && !self.charts.is_running();
        let Some(spec) = self.spec().filter(|spec| is_due && !spec.plots.is_empty()) else { return };
        let riddle = |id: &str| riddle::unsolved(&self.lab, &self.progress, id).map(|step| step.title.clone());
        let plots = spec.plots.iter().map(|plot| (plot.clone(), plot.after.as_deref().and_then(riddle))).collect();

        let cluster = Arc::clone(&self.cluster);
        self.charts.start(move || {
            let began = Instant::now();
            (plot::fetch(&*cluster, plots), began.elapsed())
        });
    }
}
