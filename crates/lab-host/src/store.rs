//! What a hosted class keeps on disk, so that the same links lead to the same work after a crash or a reboot.
//!
//! It has keys and students' work, so it's in the teacher's state directory, and not in the assignment's folder, which gets shared.
#![allow(clippy::disallowed_methods, reason = "writes only in swarmlab's state directory")]

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use classroom::Student;
use classroom::room::Room;
use classroom::room::code::digits;
use serde::{Deserialize, Serialize};
use versioned_file::FileFormat;

use crate::exam::Timer;
use lab_learner::class::tls::Identity;
use lab_learner::progress_file::student::random;
use lab_runner::error::CliError;
use lab_sandbox::seat::Seat;

const FILE: &str = "host.json";
const FORMAT: FileFormat = FileFormat { name: "the hosted class", version: 1, max_bytes: 64 << 20 };
/// The length of a link's key in characters (125 bits).
const KEY_LENGTH: usize = 25;
/// The length of the joining code (40 bits). The door limits wrong guesses.
const CODE_LENGTH: usize = 8;

/// The lasting state of a hosted class.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Saved {
    format_version: u32,
    /// What its seats' names start with.
    name: String,
    /// The self-signed certificate, which browsers remember.
    pub identity: Identity,
    /// The key of the teacher's page.
    pub key: String,
    /// The code with which students join, if there is no roster.
    pub code: String,
    /// The students, by the numbers of their seats. None is ever removed.
    pub members: Vec<Member>,
    /// The edition of its assignment.
    pub edition: Option<String>,
    /// Their progress.
    pub room: Room,
    pub timer: Timer,
    /// Whether students can read their exams' debriefs.
    pub has_debriefs: bool,
}

/// A student with a seat.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Member {
    pub student: Student,
    /// The key in their link.
    pub key: String,
    /// The cookies of the browsers that have connected with that link.
    pub browsers: BTreeSet<String>,
    /// Whether they have connected with any link.
    pub has_come: bool,
    /// Whether the link works. It doesn't while the roster lacks the student.
    pub is_enrolled: bool,
}

/// Returns a new secret of this length.
pub fn secret(length: usize) -> Result<String, CliError> {
    Ok(digits(u128::from_be_bytes(random().map_err(CliError::io("cannot generate a key"))?), length))
}

impl Member {
    pub fn new(student: Student) -> Result<Self, CliError> {
        Ok(Self { student, key: secret(KEY_LENGTH)?, browsers: BTreeSet::new(), has_come: false, is_enrolled: true })
    }

    /// Replaces the link, which revokes the old one.
    pub fn renew(&mut self) -> Result<(), CliError> {
        self.key = secret(KEY_LENGTH)?;
        self.browsers.clear();
        Ok(())
    }
}

impl Saved {
    pub fn new(room: Room) -> Result<Self, CliError> {
        Ok(Self {
            format_version: FORMAT.version,
            name: secret(6)?,
            identity: Identity::create().map_err(CliError::io("cannot create the class certificate"))?,
            key: secret(KEY_LENGTH)?,
            code: secret(CODE_LENGTH)?,
            members: Vec::new(),
            edition: None,
            room,
            timer: Timer::default(),
            has_debriefs: false,
        })
    }

    /// Reads the class in a directory, if there is one.
    pub fn read(dir: &Path) -> Result<Option<Self>, CliError> {
        let remedy = "restore it, or add --fresh to start a new class with new links";
        FORMAT.read(&dir.join(FILE)).map_err(|error| CliError::explained(error.with_remedy(remedy), error))
    }

    /// Writes it so that it survives a loss of power.
    pub fn write(&self, dir: &Path) -> Result<(), CliError> {
        versioned_file::write(&dir.join(FILE), self).map_err(CliError::io("cannot save the class"))
    }

    /// Gives each of `students` a link, and switches the others' off. Those who return get their old seats.
    pub fn enroll(&mut self, students: &[Student]) -> Result<(), CliError> {
        self.members.iter_mut().for_each(|member| member.is_enrolled = false);
        for student in students {
            match self.members.iter_mut().find(|member| member.student.id == student.id) {
                Some(member) => *member = Member { student: student.clone(), is_enrolled: true, ..member.clone() },
                None => self.members.push(Member::new(student.clone())?),
            }
        }
        Ok(())
    }

    /// Iterates over the students whose links work, with the numbers of their seats.
    pub fn enrolled(&self) -> impl Iterator<Item = (usize, &Member)> {
        self.members.iter().enumerate().filter(|(_, member)| member.is_enrolled)
    }

    /// Returns a seat of the class in `dir`.
    pub fn seat(&self, dir: &Path, number: usize) -> Seat {
        Seat { name: format!("{}-{number}", self.name), dir: dir.join("seats").join(number.to_string()) }
    }
}

/// Returns the directory of all hosted classes.
pub fn root() -> Result<PathBuf, CliError> {
    Ok(lab_learner::progress_file::folder()?.join("hosted"))
}

/// Creates a directory that only root can enter.
pub fn create_private(dir: &Path) -> Result<(), CliError> {
    let created = fs::DirBuilder::new().mode(0o700).recursive(true).create(dir);
    created.map_err(|error| CliError::caused_by(format!("cannot create {}", dir.display()), error))
}

/// Locks a class's directory for as long as the returned file is open. With `fresh`, what it held is moved aside first.
pub fn claim(dir: &Path, fresh: bool) -> Result<File, CliError> {
    create_private(dir)?;
    let lock = File::open(dir).map_err(CliError::io("cannot open the class's directory"))?;
    lock.try_lock().map_err(|_| CliError::usage("this class is already open; press Ctrl-C there to close it"))?;
    if !fresh || !dir.join(FILE).exists() {
        return Ok(lock);
    }

    let aside = dir.with_extension(jiff::Timestamp::now().strftime("%Y%m%dT%H%M%S").to_string());
    fs::rename(dir, &aside).map_err(CliError::io("cannot move the earlier class aside"))?;
    eprintln!("The earlier class and its students' work are now in {}.", aside.display());
    claim(dir, false)
}
