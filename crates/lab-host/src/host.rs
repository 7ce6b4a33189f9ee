//! The state of a hosted class, and everything that changes it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use classroom::Student;
use classroom::room::message::{ClientMessage, State};
use jiff::Timestamp;
use tokio::sync::watch;

use crate::exam::Exam;
use crate::links::Links;
use crate::material::Material;
use crate::queue::{Claim, Queue};
use crate::seat_process::{self, Event, SeatProcess};
use crate::store::{self, Member, Saved};
use lab_learner::hosted::exam::Record;
use lab_learner::hosted::{Clock, Orders, Settings, Status, Visitor};
use lab_learner::progress_file::student::now;
use lab_runner::error::CliError;
use lab_runner::worker_pool::cpu_count;
use lab_sandbox::seat::Seat;

/// The most students, who each have a disk.
pub const MAX_SEATS: usize = classroom::room::limits::STUDENTS;
/// The most pages that are connected with one link.
const MAX_PAGES: usize = 8;
/// The most browsers that are remembered for one link.
const MAX_BROWSERS: usize = 10;
/// How long a seat that has failed stays off.
const RESTART_DELAY: Duration = Duration::from_secs(5);
/// For how long a page that waits for the exam counts as open after it has asked. A tab in the background asks once a minute.
const WAITING_TIMEOUT: Duration = Duration::from_secs(70);

/// A hosted class.
pub struct Host {
    pub material: Material,
    /// The directory of its store.
    pub dir: PathBuf,
    /// The address at which students reach it, without a final `/`.
    pub url: String,
    /// The most labs that run at once.
    pub labs: usize,
    idle: Duration,
    state: Mutex<Live>,
    /// Held while the store is written, so that an older state can't replace a newer one.
    written: Mutex<Option<Saved>>,
}

/// What changes.
pub struct Live {
    pub saved: Saved,
    pub links: Links,
    /// The exam's settings as they were last read.
    pub exam: Option<Exam>,
    /// What the teacher has to fix, by its source.
    pub problems: BTreeMap<&'static str, String>,
    /// By the numbers of the seats.
    pub desks: Vec<Desk>,
    queue: Queue,
    is_closing: bool,
}

/// What the host knows of one seat.
#[derive(Default)]
pub struct Desk {
    process: Option<SeatProcess>,
    /// Whether a process exists, which may be shutting down.
    pub is_on: bool,
    pub status: Status,
    /// The number of connected pages, by [`Visitor`].
    pub pages: [usize; 3],
    /// Sending on this closes the student's pages.
    hang_up: watch::Sender<()>,
    failed: Option<Instant>,
    /// When the student's page last asked whether the exam has started.
    pub asked: Option<Instant>,
    helped: u32,
    /// Whether its exam has a task that still has to be judged.
    has_open_task: bool,
}

/// A page's connection to a seat, which lasts until this is dropped.
pub struct Admission {
    host: Arc<Host>,
    number: usize,
    visitor: Visitor,
    /// Changes when the link is revoked.
    pub hang_up: watch::Receiver<()>,
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.host.lock().desks[self.number].pages[self.visitor as usize] -= 1;
    }
}

impl Live {
    /// Returns where a student is in the exam. It's over for one who has finished.
    pub fn clock(&self, number: usize) -> Option<Clock> {
        let clock = self.exam.as_ref()?.clock(self.saved.timer, &self.saved.members[number].student.id);
        Some(if self.desks[number].status.is_finished { Clock::Over } else { clock })
    }

    /// Returns a seat's position in the queue, if it's waiting.
    pub fn position(&self, number: usize) -> Option<usize> {
        self.queue.position(number).map(|(_, position)| position).filter(|position| *position > 0)
    }

    /// Returns whether a student's exam is over, and their seat has nothing more to judge, or can't.
    pub fn is_settled(&self, number: usize) -> bool {
        let desk = &self.desks[number];
        let is_at_rest = !desk.is_on && !desk.has_open_task;
        self.clock(number) == Some(Clock::Over) && (is_at_rest || desk.status.trouble.is_some())
    }

    fn orders(&self, number: usize) -> Orders {
        let Desk { pages: [_, helpers, watchers], helped, .. } = &self.desks[number];
        let queue = self.queue.position(number);
        let ports = lab_web::ports_token(&self.saved.members[number].key);
        Orders { ports, queue, helped: *helped, is_watched: helpers + watchers > 0, clock: self.clock(number) }
    }

    /// Updates the queue, and tells the seats whose positions have changed.
    fn advance_queue(&mut self) {
        let claim = |(number, desk): (usize, &Desk)| {
            Some((number, Claim { ticket: desk.status.ticket?, is_running: desk.status.is_running }))
        };
        let before = Vec::from_iter((0..self.desks.len()).map(|number| self.queue.position(number)));
        self.queue.update(&self.desks.iter().enumerate().filter_map(claim).collect());

        for (number, desk) in self.desks.iter().enumerate() {
            if let Some(process) = desk.process.as_ref().filter(|_| self.queue.position(number) != before[number]) {
                process.order(self.orders(number));
            }
        }
    }

    /// Passes a seat's progress on to the room. The seat's own idea of who it is doesn't count.
    fn report(&mut self, number: usize, progress: Option<State>) {
        let student = format!("seat-{number}");
        let name = self.saved.members[number].student.shown().chars().take(classroom::room::limits::NAME).collect();
        let message = match progress {
            Some(state) => ClientMessage::Here(State { student, name, ..state }),
            None => ClientMessage::Gone { student },
        };
        if let Ok(reply) = self.saved.room.receive(&message, now()) {
            self.desks[number].helped = reply.helped;
        }
    }
}

impl Host {
    /// Creates the host of a class that has its members. No seat runs yet.
    pub fn new(material: Material, saved: Saved, dir: PathBuf, url: String, labs: usize, idle: Duration) -> Arc<Self> {
        let mut state = Live {
            links: Links::of(&saved),
            exam: material.exam.clone(),
            problems: BTreeMap::new(),
            desks: saved.members.iter().map(|_| Desk::default()).collect(),
            queue: Queue::new(labs, 2 * cpu_count()),
            is_closing: false,
            saved,
        };
        for (number, desk) in state.desks.iter_mut().enumerate() {
            desk.recall(&state.saved.seat(&dir, number));
        }
        Arc::new(Self { material, dir, url, labs, idle, state: Mutex::new(state), written: Mutex::default() })
    }

    /// Locks the state. Don't hold the guard across an `await`.
    pub fn lock(&self) -> MutexGuard<'_, Live> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn seat(&self, number: usize) -> Seat {
        self.lock().saved.seat(&self.dir, number)
    }

    /// Writes the store, if it has changed. This blocks until it's on the disk.
    pub fn save(&self) -> Result<(), CliError> {
        let mut written = self.written.lock().unwrap_or_else(PoisonError::into_inner);
        let saved = self.lock().saved.clone();
        if written.as_ref() != Some(&saved) {
            saved.write(&self.dir)?;
            *written = Some(saved);
        }
        Ok(())
    }

    /// Shows the teacher a problem until the same source succeeds.
    pub fn note(&self, source: &'static str, result: Result<(), CliError>) {
        let mut state = self.lock();
        let Err(error) = result else { return drop(state.problems.remove(source)) };
        if state.problems.insert(source, error.to_string()) != Some(error.to_string()) {
            eprintln!("Warning: {error}");
        }
    }

    /// Advances the exam, starts the seats that it needs, and gives all seats their orders.
    pub fn tick(self: &Arc<Self>, passed: Duration) {
        let mut state = self.lock();
        state.saved.timer.tick(passed);

        let now = Timestamp::now();
        if let Some(exam) = state.exam.clone().filter(|exam| exam.is_near(state.saved.timer, now)) {
            let enrolled = Vec::from_iter(state.saved.enrolled().map(|(number, _)| number));
            let is_prepared = |number: &usize| {
                let status = &state.desks[*number].status;
                status.is_running || status.trouble.is_some()
            };
            // Nobody should lose time because their cluster isn't ready.
            if exam.starts.is_some_and(|starts| starts <= now) && enrolled.iter().all(is_prepared) {
                state.saved.timer.start();
            }

            for number in enrolled {
                if state.clock(number) != Some(Clock::Over) || state.desks[number].has_open_task {
                    self.switch_on(&mut state, number);
                }
            }
        }

        for (number, desk) in state.desks.iter().enumerate() {
            desk.process.iter().for_each(|process| process.order(state.orders(number)));
        }
    }

    /// Starts a seat, unless it's on or has just failed.
    fn switch_on(self: &Arc<Self>, state: &mut Live, number: usize) {
        let desk = &state.desks[number];
        if desk.is_on || state.is_closing || desk.failed.is_some_and(|failed| failed.elapsed() < RESTART_DELAY) {
            return;
        }

        let started = self.start_process(&state.saved, number);
        let desk = &mut state.desks[number];
        desk.is_on = started.is_ok();
        match started {
            Ok(process) => desk.process = Some(process),
            Err(error) => desk.fail(error.to_string()),
        }
    }

    fn start_process(self: &Arc<Self>, saved: &Saved, number: usize) -> Result<SeatProcess, CliError> {
        let Member { student, .. } = &saved.members[number];
        let seat = saved.seat(&self.dir, number);
        store::create_private(&seat.dir)?;
        self.material.hand_out(&student.id, &seat.dir)?;

        let exam = self.material.class.as_ref().filter(|_| self.material.exam.is_some());
        let settings = Settings {
            name: student.shown().to_owned(),
            title: self.material.plan.title.clone(),
            book: self.material.book(),
            idle_seconds: self.idle.as_secs(),
            exam: exam.map(|class| (class.folder.clone(), student.id.clone())),
        };
        let host = Arc::downgrade(self);
        let on_event = move |event| {
            if let Some(host) = host.upgrade() {
                host.hear(number, event);
            }
        };
        SeatProcess::start(&seat, &settings, on_event).map_err(CliError::io("cannot start the seat"))
    }

    fn hear(&self, number: usize, event: Event) {
        let mut state = self.lock();
        let seat = state.saved.seat(&self.dir, number);
        let desk = &mut state.desks[number];
        let had_progress = desk.status.progress.is_some();
        match event {
            Event::Said(status) => desk.status = status,
            Event::Exited { has_failed } => {
                desk.process = None;
                desk.is_on = false;
                desk.status = Status::default();
                desk.recall(&seat);
                if has_failed {
                    desk.fail(last_line_of_log(&seat));
                }
            }
        }

        let progress = desk.status.progress.clone();
        // An exam's cluster runs before its student comes.
        if state.saved.members[number].has_come && (had_progress || progress.is_some()) {
            state.report(number, progress);
        }
        state.advance_queue();
    }

    /// Lets a page connect to a seat, which this starts. Returns `None` if the link has too many pages.
    pub fn admit(self: &Arc<Self>, number: usize, visitor: Visitor, browser: Option<&str>) -> Option<Admission> {
        let mut state = self.lock();
        let desk = &mut state.desks[number];
        if desk.pages[visitor as usize] >= MAX_PAGES {
            return None;
        }
        desk.pages[visitor as usize] += 1;
        let hang_up = desk.hang_up.subscribe();

        let member = &mut state.saved.members[number];
        if visitor == Visitor::Student && member.browsers.len() < MAX_BROWSERS {
            member.has_come = true;
            // A client that sends no cookie mustn't hide behind another that doesn't.
            let unknown = || format!("unknown-{}", member.browsers.len());
            member.browsers.insert(browser.map_or_else(unknown, str::to_owned));
        }
        self.switch_on(&mut state, number);
        // The student is told before the teacher sees anything.
        state.desks[number].process.iter().for_each(|process| process.order(state.orders(number)));
        Some(Admission { host: Arc::clone(self), number, visitor, hang_up })
    }

    /// Gives a student who has the joining code a seat, and returns its key. Returns `None` if the class is full.
    pub fn join(&self, name: String) -> Result<Option<String>, CliError> {
        let mut state = self.lock();
        let number = state.saved.members.len();
        if number >= MAX_SEATS {
            return Ok(None);
        }

        let member = Member::new(Student { name, ..Student::unknown(&format!("guest-{number}")) })?;
        let key = member.key.clone();
        state.saved.members.push(member);
        state.desks.push(Desk::default());
        state.links = Links::of(&state.saved);
        Ok(Some(key))
    }

    /// Replaces a student's link, and disconnects whoever has the old one.
    pub fn revoke(&self, number: usize) -> Result<(), CliError> {
        let mut state = self.lock();
        state.saved.members.get_mut(number).ok_or_else(|| CliError::usage("there is no such student"))?.renew()?;
        state.links = Links::of(&state.saved);
        state.desks[number].hang_up.send_replace(());
        Ok(())
    }

    /// Tells all seats to stop their labs and exit.
    pub fn close(&self) {
        let mut state = self.lock();
        state.is_closing = true;
        state.desks.iter_mut().for_each(|desk| desk.process = None);
    }
}

impl Desk {
    /// Returns whether the student has their link open before the exam.
    pub fn is_waiting(&self) -> bool {
        self.asked.is_some_and(|asked| asked.elapsed() < WAITING_TIMEOUT)
    }

    /// Reads how far the exam of a seat that is off has come.
    fn recall(&mut self, seat: &Seat) {
        match Record::read(&seat.dir) {
            Ok(record) => {
                self.status.is_finished = record.is_finished;
                self.has_open_task = record.open.is_some();
            }
            Err(error) => self.fail(error.to_string()),
        }
    }

    fn fail(&mut self, why: String) {
        self.failed = Some(Instant::now());
        self.status.trouble = Some(why);
    }
}

fn last_line_of_log(seat: &Seat) -> String {
    let path = seat.dir.join(seat_process::LOG);
    let log = std::fs::read_to_string(&path).unwrap_or_default();
    format!("the seat has stopped; {} ends with: {}", path.display(), log.lines().last().unwrap_or("nothing"))
}
