//! The student's side of a live class. The teacher runs the server with `swarmlab class open`, and each student's lab
//! daemon reports progress to it ([`follow`]). The `classroom` crate defines the messages and the teacher's page.
//!
//! A learner's work never blocks on the class server. The daemon reports in the background, with a short timeout, and
//! always sends the full current state, so nothing is lost or queued while the server is unreachable. Only `start
//! --class`, `hand` and `class leave` contact the server directly, and `stop` notifies it as its last action.

pub mod client;
pub mod join;
pub mod tls;

use std::time::{Duration, Instant};

use classroom::room::BEAT;
use classroom::room::message::ClientMessage;
use lab::Lab;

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
    let reply = client.send(message, timeout)?;
    let was_helped = |student: &Student| (1..=reply.helped).contains(&student.hand());
    if ProgressFile::load().is_ok_and(|progress_file| progress_file.student(now()).is_some_and(was_helped)) {
        let lowered = ProgressFile::edit(|progress_file| {
            if let Some(student) = progress_file.student_mut().filter(|student| was_helped(student)) {
                student.helped(reply.helped);
            }
        });
        if let Err(error) = lowered {
            eprintln!("{error}");
        }
    }
    Ok(())
}

/// Reports to the class server whenever the student's state changes, and periodically as a heartbeat. The lab daemon
/// runs this for the lifetime of the lab.
pub fn follow(lab: &Lab) {
    let mut client: Option<(Student, Client)> = None;
    let mut last_sent: Option<(ClientMessage, Instant)> = None;
    let (mut failures, mut not_before) = (0u32, Instant::now());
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
        let open = progress_file.open().is_ok_and(|open| open.chapter == lab.id);
        let Some(student) = progress_file.student(now()).filter(|_| open) else {
            // Two writes within one clock tick have the same mtime, so a recent mtime can't be trusted.
            (last_sent, classless_mtime) = (None, mtime.filter(|at| at.elapsed().is_ok_and(|age| age > POLL_INTERVAL)));
            continue;
        };
        if client.as_ref().is_none_or(|(cached, _)| cached.class != student.class) {
            match Client::new(&student.class) {
                Ok(new) => client = Some((student.clone(), new)),
                Err(error) => return eprintln!("can't report progress to the class server: {error}"),
            }
            (last_sent, failures, not_before) = (None, 0, Instant::now());
        }
        let message = ClientMessage::Here(student.state(&progress_file, lab));
        let heartbeat = Duration::from_secs(BEAT.unsigned_abs());
        let is_due = last_sent.as_ref().is_none_or(|(last, at)| *last != message || at.elapsed() >= heartbeat);
        let Some((_, client)) = client.as_ref().filter(|_| is_due && Instant::now() >= not_before) else { continue };
        match report(client, &message, TIMEOUT) {
            Ok(()) => (last_sent, failures) = (Some((message, Instant::now())), 0),
            Err(error) => {
                if failures == 0 {
                    eprintln!("{error}");
                }
                not_before = Instant::now() + (INITIAL_BACKOFF * 2u32.pow(failures.min(8))).min(MAX_BACKOFF);
                failures += 1;
            }
        }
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
