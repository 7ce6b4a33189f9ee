//! The workbench in a [seat](lab_sandbox::seat) of a hosted class: `serve` for a stranger.
//!
//! The host serves the pages' files and checks who may connect. This program gets their WebSockets and the requests for published
//! ports. This module does what nobody clicks for: it follows the host's orders, stops an idle lab, and resumes it.

mod exam;

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use classroom::room::message::State;
use serde_json::json;
use tokio::io::AsyncReadExt;
use tokio::net::{UnixListener, UnixStream};

use crate::requests::error::Result;
use crate::requests::labs;
use crate::seat_state::{Exam, LINGER, Seat, report};
use crate::server::{self, Served};
use crate::state::{AppState, Source, lock};
pub use exam::visit;
use lab_learner::hosted::{self, Orders, Settings, Visitor};
use lab_learner::progress_file::ProgressFile;
use lab_learner::progress_file::student::{Student, now};
use lab_runner::content::Content;
use lab_runner::error::CliError;

/// The file in the seat's directory that says that its lab was stopped for the student, and not by them.
const PAUSED: &str = "paused";
/// The seat reports to the class over its own output, so this address is never used.
const NOWHERE: &str = "127.0.0.1/0000-0000-0000-0000-0000";

/// The entry point of `swarmlab seat`.
pub fn main() -> ExitCode {
    run().map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn run() -> std::result::Result<(), CliError> {
    let internal = || CliError::usage("`swarmlab seat` is internal; use `swarmlab class open --host`");
    let place = lab_sandbox::seat::Seat::current().ok_or_else(internal)?;
    let mut lines = std::io::stdin().lines().map_while(std::result::Result::ok);
    let settings: Settings = serde_json::from_str(&lines.next().ok_or_else(internal)?).map_err(CliError::other)?;

    let content = settings.book.clone().map_or(Content::Embedded, Content::Folder);
    let handout = Some(place.dir.join(hosted::HANDOUT)).filter(|folder| folder.exists());
    join_class(&settings, handout.is_some())?;
    let seat = Seat::new(settings, place, &content)?;
    let app = crate::open(Source { content, named: None, handout }, Some(seat));
    let seat = app.seat.as_ref().ok_or_else(internal)?;
    listen(&app, seat).map_err(CliError::io("cannot listen for pages"))?;

    for line in lines {
        seat.obey(&app, serde_json::from_str(&line).map_err(CliError::other)?);
        if seat.is_done(&app) {
            return Ok(());
        }
    }

    // The host has closed or crashed. The lab stays open in the progress file, so the next run resumes it.
    lab_learner::active_lab::homework::record_or_warn(lab_learner::active_lab::homework::Recorder::collect);
    let cluster = labs::running(&app).and_then(|active| active.cluster().ok());
    Ok(cluster.map_or(Ok(()), |cluster| cluster.halt())?)
}

/// Makes the student a member of the class, which gives them a hand to raise.
fn join_class(settings: &Settings, has_assignment: bool) -> std::result::Result<(), CliError> {
    let nowhere = NOWHERE.parse().map_err(CliError::Usage)?;
    let new = Student::new(nowhere, settings.title.clone(), settings.name.clone());
    let new = new.map_err(CliError::io("cannot generate a student id"))?;

    Ok(ProgressFile::edit(|progress_file| {
        let raised = progress_file.class.as_ref().map_or(0, |student| student.raised);
        progress_file.join(Student { until: i64::MAX, has_assignment: Some(has_assignment), raised, ..new });
    })?)
}

/// Serves the two sockets on a thread of their own.
#[allow(clippy::disallowed_methods, reason = "removes the seat's own sockets")]
fn listen(app: &Arc<AppState>, seat: &Seat) -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let bind = |name| {
        let _entered = runtime.enter();
        let _ = std::fs::remove_file(seat.place.socket(name));
        UnixListener::bind(seat.place.socket(name))
    };
    let ports = bind(hosted::PORTS)?;
    let pages = bind(hosted::PAGES)?;

    let served = Arc::new(Served::behind_host(Arc::clone(app)));
    let accept = async move {
        loop {
            tokio::select! {
                Ok((stream, _)) = pages.accept() => drop(tokio::spawn(serve_page(Arc::clone(&served), stream))),
                Ok((stream, _)) = ports.accept() => drop(tokio::spawn(server::connection(Arc::clone(&served), stream))),
                // The process is probably out of file descriptors.
                else => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
    };
    std::thread::spawn(move || runtime.block_on(accept));
    Ok(())
}

async fn serve_page(served: Arc<Served>, mut stream: UnixStream) {
    let byte = stream.read_u8().await.ok();
    if let Some(visitor) = byte.and_then(|byte| Visitor::ALL.get(usize::from(byte))) {
        served.serve_page(stream, *visitor).await;
    }
}

impl Seat {
    /// Takes over the host's orders, starts any work that is due, and answers with the status.
    fn obey(&self, app: &Arc<AppState>, orders: Orders) {
        // Read this first: a start or a stop that ends meanwhile would leave `has_cluster` out of date.
        let (_, _, is_preparing) = app.position();
        let active = app.active().ok();
        let progress = active.as_ref().and_then(|active| progress_of(active, orders.helped));
        let has_cluster = active.is_some_and(|active| active.cluster().is_ok());

        let mut shared = lock(&self.shared);
        shared.set_running(has_cluster && !is_preparing, Instant::now());
        shared.status.progress = progress;
        shared.status.is_finished = self.exam.as_ref().is_some_and(Exam::is_finished);
        if !has_cluster && !is_preparing && shared.turns == 0 {
            shared.status.ticket = None;
        }
        if app.has_pages() {
            shared.last_page = Instant::now();
        }
        shared.orders = orders.clone();
        report(&shared.status);
        drop(shared);
        self.ordered.notify_all();

        app.show(crate::ports::TOKEN, orders.ports.into());
        let exam = self.exam.as_ref().map(|exam| exam.view(orders.clock));
        app.show("seat", json!({ "name": self.settings.name, "isWatched": orders.is_watched, "exam": exam }));
        if !is_preparing && !self.is_working.swap(true, Ordering::SeqCst) {
            let app = Arc::clone(app);
            std::thread::spawn(move || app.seat.iter().for_each(|seat| seat.work(&app)));
        }
    }

    /// Does what is due without the student's asking. One thread at a time runs this.
    fn work(&self, app: &Arc<AppState>) {
        let clock = lock(&self.shared).orders.clock;
        let done = match self.exam.as_ref().zip(clock) {
            Some((exam, clock)) => exam.follow(app, clock),
            None => self.follow_student(app),
        };

        let trouble = done.err().map(|error| error.to_string());
        lock(&self.shared).status.trouble.clone_from(&trouble);
        if let Some(trouble) = trouble {
            eprintln!("swarmlab: {trouble}");
            std::thread::sleep(Duration::from_secs(5));
        }
        self.is_working.store(false, Ordering::SeqCst);
    }

    /// Stops the lab of a student who is away, and resumes it when they return.
    #[allow(clippy::disallowed_methods, reason = "writes only in a seat's directory")]
    fn follow_student(&self, app: &Arc<AppState>) -> Result {
        let mut shared = lock(&self.shared);
        let is_idle = shared.last_input.elapsed().as_secs() >= self.settings.idle_seconds;
        let has_returned = std::mem::take(&mut shared.has_returned);
        let is_running = shared.status.is_running;
        drop(shared);

        let paused = self.place.dir.join(PAUSED);
        if is_running && is_idle {
            std::fs::write(&paused, "").map_err(CliError::io("cannot note that the lab is paused"))?;
            labs::stop(app)?;
            app.show("paused", "Your lab was stopped while you were away. Its files are kept.".into());
        } else if is_running || has_returned {
            let was_paused = std::fs::remove_file(&paused).is_ok();
            app.show("paused", serde_json::Value::Null);
            if !is_running && (was_paused || ProgressFile::load()?.open().is_ok()) {
                labs::resume(app)?;
            }
        }
        Ok(())
    }

    /// Returns whether the seat has nothing left to do.
    fn is_done(&self, app: &AppState) -> bool {
        let shared = lock(&self.shared);
        let has_no_lab = shared.status.ticket.is_none();
        match &self.exam {
            Some(exam) => has_no_lab && exam.is_settled(shared.orders.clock),
            None => has_no_lab && !app.has_pages() && shared.last_page.elapsed() >= LINGER,
        }
    }
}

/// Returns what the class learns about the open lab, and lowers a hand that the teacher has answered.
fn progress_of(active: &lab_learner::active_lab::ActiveLab, helped: u32) -> Option<State> {
    lab_learner::class::lower_answered_hand(helped);
    let student = active.progress_file.student(now())?;
    Some(lab_learner::class::state::of(student, &active.progress_file, active))
}
