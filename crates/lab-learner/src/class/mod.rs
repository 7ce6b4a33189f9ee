//! A class in the room. The teacher's `swarmlab class open` listens ([`teacher`]) and shows a page; students who joined have their
//! lab's attendant tell it how far they are ([`follow`]). What is said and shown is the `classroom` crate's.
//!
//! A learner's own work never waits for the class: the attendant speaks to it besides, with short patience, and always of how
//! things stand now, so that nothing is lost or piled up while the teacher's laptop is away. Only `start --class`, `hand` and
//! `class leave`, which are about the class, ask it themselves, and `stop` says goodbye when all is done.

pub mod client;
pub mod tls;

use std::time::{Duration, Instant};

use classroom::room::BEAT;
use classroom::room::message::Word;
use lab::Lab;

use crate::session::Session;
use crate::session::student::{Student, now};
use client::{Client, Trouble};

/// The pause between two looks at the progress.
const PAUSE: Duration = Duration::from_secs(1);
/// How long the attendant waits for an answer.
const PATIENCE: Duration = Duration::from_secs(5);
/// The pause after an answer that did not come; it doubles up to the longest.
const AGAIN: Duration = Duration::from_secs(2);
const LONGEST: Duration = Duration::from_secs(30);
/// How long `stop` waits, which has nothing else to do. A packet that a crowded network loses is sent again after one second.
const GOODBYE: Duration = Duration::from_secs(3);

/// Tells the class how things stand. Where it answers that the teacher has been there for the hand that is up, it goes down.
pub fn tell(client: &Client, word: &Word, patience: Duration) -> Result<(), Trouble> {
    let reply = client.say(word, patience)?;
    let up = |student: &Student| (1..=reply.helped).contains(&student.hand());
    if Session::load().is_ok_and(|session| session.student(now()).is_some_and(up)) {
        let lowered = Session::edit(|session| {
            if let Some(student) = session.student_mut().filter(|student| up(student)) {
                student.helped(reply.helped);
            }
        });
        if let Err(error) = lowered {
            eprintln!("{error}");
        }
    }
    Ok(())
}

/// Tells the class whenever something has changed, and now and then that the learner is still there. The attendant's, for as
/// long as the lab lives.
pub fn follow(lab: &Lab) {
    let mut client: Option<(Student, Client)> = None;
    let mut told: Option<(Word, Instant)> = None;
    let (mut failures, mut not_before) = (0u32, Instant::now());
    // The progress file's time when it was last seen to name no class. Most learners are in none.
    let mut alone = None;
    loop {
        std::thread::sleep(PAUSE);
        let written = Session::written();
        if written == alone {
            continue;
        }
        let Ok(session) = Session::load() else { continue };
        let open = session.open().is_ok_and(|open| open.chapter == lab.id);
        let Some(student) = session.student(now()).filter(|_| open) else {
            // a file that is written twice within one tick of the clock keeps its time
            (told, alone) = (None, written.filter(|at| at.elapsed().is_ok_and(|age| age > PAUSE)));
            continue;
        };
        if client.as_ref().is_none_or(|(of, _)| of.class != student.class) {
            match Client::new(&student.class) {
                Ok(new) => client = Some((student.clone(), new)),
                Err(error) => return eprintln!("no class: {error}"),
            }
            (told, failures, not_before) = (None, 0, Instant::now());
        }
        let word = Word::Here(student.state(&session, lab));
        let beat = Duration::from_secs(BEAT.unsigned_abs());
        let news = told.as_ref().is_none_or(|(last, at)| *last != word || at.elapsed() >= beat);
        let Some((_, client)) = client.as_ref().filter(|_| news && Instant::now() >= not_before) else { continue };
        match tell(client, &word, PATIENCE) {
            Ok(()) => (told, failures) = (Some((word, Instant::now())), 0),
            Err(error) => {
                if failures == 0 {
                    eprintln!("{error}");
                }
                not_before = Instant::now() + (AGAIN * 2u32.pow(failures.min(8))).min(LONGEST);
                failures += 1;
            }
        }
    }
}

/// Tells the class that the lab was closed, if it hears it: who is not heard of any more is noticed too.
pub fn goodbye(session: &Session) {
    if let Some(student) = session.student(now())
        && let Ok(client) = Client::new(&student.class)
    {
        let _ = client.say(&Word::Gone { student: student.student.clone() }, GOODBYE);
    }
}

/// Asks the class of a learner who has left it to forget them.
pub fn forget(student: &Student, patience: Duration) -> Result<(), Trouble> {
    let word = Word::Leave { student: student.student.clone() };
    Client::new(&student.class).and_then(|client| client.say(&word, patience)).map(drop)
}
