//! The student's side of a live class. The teacher runs the server with `swarmlab class open`, and each student's lab
//! daemon reports progress to it ([`follow`]). The `classroom` crate defines the messages and the teacher's page.
//!
//! A learner's work never blocks on the class server. The daemon reports in the background, with a short timeout, and
//! always sends the full current state, so nothing is lost or queued while the server is unreachable. Only `start
//! --class`, `hand` and `class leave` contact the server directly, and `stop` notifies it as its last action.

pub mod client;
pub mod join;
pub mod state;
pub mod tls;

use std::time::{Duration, Instant};

use classroom::room::BEAT;
use classroom::room::code::Invitation;
use classroom::room::message::ClientMessage;

use crate::active_lab::ActiveLab;
use crate::progress_file::ProgressFile;
use crate::progress_file::student::{Student, now};
use client::{ClassError, Client};

/// The interval at which the progress file is polled.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The timeout for the lab daemon's requests.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The initial delay after a failed request. It doubles with each failure, up to `MAX_BACKOFF`.
const INITIAL_BACKOFF: Duration = Duration::from_secs(2);
const MAX_BACKOFF: Duration = Duration::from_secs(30);
/// The timeout for telling the class server that `swarmlab stop` closed the lab. It allows for one lost packet, which
/// TCP retransmits after a second.
const GOODBYE_TIMEOUT: Duration = Duration::from_secs(3);

/// Sends the student's state to the class server. Lowers the student's hand if the reply says that the teacher has
/// helped them.
pub fn report(client: &Client, message: &ClientMessage, timeout: Duration) -> Result<(), ClassError> {
    lower_answered_hand(client.send(message, timeout)?.helped);
    Ok(())
}

/// Lowers the student's hand if the teacher has answered the request with the number `helped`, or a later one.
pub fn lower_answered_hand(helped: u32) {
    let was_helped = |student: &Student| (1..=helped).contains(&student.hand());
    if ProgressFile::load().is_ok_and(|progress_file| progress_file.student(now()).is_some_and(was_helped)) {
        let lowered = ProgressFile::edit(|progress_file| {
            if let Some(student) = progress_file.student_mut().filter(|student| was_helped(student)) {
                student.helped(helped);
            }
        });
        if let Err(error) = lowered {
            eprintln!("{error}");
        }
    }
}

/// Reports to the class server whenever the student's state changes, and periodically as a heartbeat. The lab daemon
/// runs this for the lifetime of the lab.
pub fn follow(active: &ActiveLab) {
    let mut reporter: Option<Reporter> = None;
    // The progress file's mtime at the last read that found no class membership. Most learners never join a class, so
    // the file isn't read again until its mtime changes.
    let mut classless_mtime = None;

    loop {
        std::thread::sleep(POLL_INTERVAL);
        let mtime = ProgressFile::modified();
        if mtime == classless_mtime {
            continue;
        }

        let Ok(progress_file) = ProgressFile::load() else { continue };
        let is_lab_open = progress_file.open().is_ok_and(|open| open.chapter == active.disks);
        let Some(student) = progress_file.student(now()).filter(|_| is_lab_open) else {
            // Two writes within one clock tick have the same mtime, so a recent mtime can't be trusted.
            classless_mtime = mtime.filter(|at| at.elapsed().is_ok_and(|age| age > POLL_INTERVAL));
            // If the student comes back, their state must be sent again even if it hasn't changed.
            if let Some(reporter) = &mut reporter {
                reporter.last_sent = None;
            }
            continue;
        };

        if reporter.as_ref().is_none_or(|reporter| reporter.class != student.class) {
            match Reporter::new(&student.class) {
                Ok(new) => reporter = Some(new),
                Err(error) => return eprintln!("can't report progress to the class server: {error}"),
            }
        }
        if let Some(reporter) = &mut reporter {
            reporter.send_if_due(ClientMessage::Here(state::of(student, &progress_file, active)));
        }
    }
}

/// Decides when to send a student's state to one class server.
struct Reporter {
    class: Invitation,
    client: Client,
    last_sent: Option<(ClientMessage, Instant)>,
    /// The number of consecutive failed requests.
    failures: u32,
    backoff_until: Instant,
}

impl Reporter {
    fn new(class: &Invitation) -> Result<Self, ClassError> {
        let client = Client::new(class)?;
        Ok(Self { class: class.clone(), client, last_sent: None, failures: 0, backoff_until: Instant::now() })
    }

    fn send_if_due(&mut self, message: ClientMessage) {
        let heartbeat = Duration::from_secs(BEAT.unsigned_abs());
        let is_due = self.last_sent.as_ref().is_none_or(|(last, at)| *last != message || at.elapsed() >= heartbeat);
        if !is_due || Instant::now() < self.backoff_until {
            return;
        }

        match report(&self.client, &message, TIMEOUT) {
            Ok(()) => {
                self.last_sent = Some((message, Instant::now()));
                self.failures = 0;
            }
            Err(error) => {
                if self.failures == 0 {
                    eprintln!("{error}");
                }
                let backoff = INITIAL_BACKOFF * 2u32.pow(self.failures.min(8));
                self.backoff_until = Instant::now() + backoff.min(MAX_BACKOFF);
                self.failures += 1;
            }
        }
    }
}

/// Sends the open lab's state before it closes, because its daemon may not have reported the last change yet.
pub fn report_last_state(active: &ActiveLab) {
    if let Some(student) = active.progress_file.student(now())
        && let Ok(client) = Client::new(&student.class)
    {
        let _ = client.send(&ClientMessage::Here(state::of(student, &active.progress_file, active)), POLL_INTERVAL);
    }
}

/// Notifies the class server that the lab was closed. Errors are ignored, because the server also notices missing
/// heartbeats.
pub fn notify_closed(progress_file: &ProgressFile) {
    if let Some(student) = progress_file.student(now())
        && let Ok(client) = Client::new(&student.class)
    {
        let _ = client.send(&ClientMessage::Gone { student: student.student.clone() }, GOODBYE_TIMEOUT);
    }
}

/// Asks the class server to remove a student who has left the class.
pub fn forget(student: &Student, timeout: Duration) -> Result<(), ClassError> {
    let message = ClientMessage::Leave { student: student.student.clone() };
    Client::new(&student.class).and_then(|client| client.send(&message, timeout)).map(drop)
}
