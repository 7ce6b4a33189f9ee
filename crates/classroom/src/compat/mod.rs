//! Released methods that only adapt: former names, forms whose error is a string, and shortcuts that the grader no
//! longer uses.

mod results;

use core::str::FromStr;
use std::collections::BTreeMap;

use jiff::Timestamp;
use lab::Diagnostic;

use crate::assignment::Assignment;
use crate::course::{Directory, Gradebook, RosterFormat};
use crate::due::{Due, Lateness};
use crate::report::upload::{Export, GradeFile};
use crate::room::Room;
use crate::room::code::{Code, Invitation};
use crate::room::message::{ClientMessage, Reply};
use crate::{Roster, Student};

impl Assignment {
    /// Returns how late a submission was, or `None` if it was on time or its time is unknown.
    pub fn lateness(&self, submitted: Option<Timestamp>) -> Option<Lateness> {
        self.lateness_of("", submitted)
    }
}

impl Due {
    /// Parses `2026-10-05` (the end of that day), `2026-10-05T23:59` or `2026-10-05T23:59:00+02:00`.
    ///
    /// The first two forms need `zone`, an IANA name such as `Europe/Berlin`. The error describes the expected input.
    pub fn read(text: &str, zone: Option<&str>) -> Result<Self, String> {
        Self::parse(text, zone).map_err(|error| error.to_string())
    }

    /// Returns another deadline in the same time zone. `text` has one of the forms that [`Due::read`] accepts.
    pub fn moved_to(&self, text: &str) -> Result<Self, String> {
        self.parse_in_same_zone(text).map_err(|error| error.to_string())
    }
}

impl Roster {
    /// Parses a roster. Invalid rows are reported and skipped.
    pub fn read(file: &str, bytes: &[u8]) -> (Self, Vec<Diagnostic>) {
        match Gradebook::read(file, bytes, &RosterFormat::default()) {
            Ok(book) => (book.roster(), book.notes),
            Err(error) => (Self::default(), vec![error]),
        }
    }

    /// Returns the student whose id, email address or name appears in a file or folder name, or `None` if there is no
    /// unique match. For many names, use a [`Directory`].
    pub fn named_in(&self, name: &str) -> Option<&Student> {
        self.students.get(Directory::new(self.clone()).identify(name).one()?)
    }
}

impl<'a> Export<'a> {
    /// Like [`Export::grade_file`], but returns only the error's message.
    pub fn grades(&self) -> Result<Option<GradeFile>, String> {
        self.grade_file().map_err(|error| error.to_string())
    }

    /// Returns the number that identifies each student in Moodle, by id.
    pub fn participants(&self) -> BTreeMap<&'a str, &'a str> {
        if self.book.moodle().is_none() {
            return BTreeMap::new();
        }
        self.rows
            .iter()
            .filter_map(|&(row, grade)| Some((grade?.student.id.as_str(), row.number.as_deref()?)))
            .collect()
    }
}

impl Room {
    /// Like [`Room::receive`], but returns only the error's message.
    pub fn handle_message(&mut self, message: &ClientMessage, now: i64) -> Result<Reply, String> {
        self.receive(message, now).map_err(|error| error.to_string())
    }

    /// The former name of [`Room::handle_message`].
    #[deprecated(since = "0.2.0", note = "renamed to `handle_message`")]
    pub fn hear(&mut self, message: &ClientMessage, now: i64) -> Result<Reply, String> {
        self.handle_message(message, now)
    }

    /// The former name of [`Room::mark_silent`].
    #[deprecated(since = "0.2.0", note = "renamed to `mark_silent`")]
    pub fn look(&mut self, now: i64) {
        self.mark_silent(now);
    }
}

impl FromStr for Code {
    type Err = String;

    /// Parses a code leniently. It accepts lowercase, `O` for `0`, `I` or `L` for `1`, and missing dashes.
    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text).map_err(|error| error.to_string())
    }
}

impl FromStr for Invitation {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::parse(text).map_err(|error| error.to_string())
    }
}

impl TryFrom<String> for Invitation {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}
