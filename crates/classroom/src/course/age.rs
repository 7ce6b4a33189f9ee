//! Tells which of two exports is the newer. The files' own times come last, because copying changes them.

use core::cmp::Ordering;
use std::collections::BTreeMap;

use super::dates::local_time;
use super::{EXCUSED, Enrolled, Gradebook};
use crate::due::Due;

impl Gradebook {
    /// Compares the ages of two exports of one assignment by what is in them. `Greater` means that this one is newer, and `Equal`
    /// that nothing shows it.
    pub fn cmp_by_content(&self, other: &Self, due: Option<&Due>) -> Ordering {
        let theirs: BTreeMap<&str, &Enrolled> = other.students.iter().map(|row| (&*row.student.id, row)).collect();
        let common = self.students.iter().filter_map(|row| Some((row, *theirs.get(&*row.student.id)?)));
        let changed = Vec::from_iter(common.filter(|(own, theirs)| own.cells != theirs.cells));

        let by_changes = changed.iter().map(|(own, theirs)| self.last_change(own).cmp(&other.last_change(theirs)));
        // Moodle dates no extension, and they are seldom taken back.
        let by_deadlines =
            changed.iter().map(|(own, theirs)| self.state(own, due).due.cmp(&other.state(theirs, due).due));
        let by_names = time_in(&self.file).zip(time_in(&other.file)).map(|(own, theirs)| own.cmp(&theirs));
        // Without dates, what shows the order is that grades and excuses are seldom removed.
        let undated = changed.iter().filter(|_| self.moodle().is_none());
        let by_grades = undated.flat_map(|(own, theirs)| settled(own).into_iter().zip(settled(theirs)));
        let by_grades = by_grades.map(|(own, theirs)| own.cmp(&theirs));

        let by_dates = unanimous(by_changes).then_with(|| unanimous(by_deadlines));
        by_dates.then(by_names.unwrap_or(Ordering::Equal)).then_with(|| unanimous(by_grades))
    }

    /// Returns a student who has a later deadline in the `other` worksheet.
    pub fn lacks_extension_in(&self, other: &Self, due: Option<&Due>) -> Option<&Enrolled> {
        let granted =
            BTreeMap::from_iter(other.students.iter().map(|row| (&row.student.id, other.state(row, due).due)));
        self.students.iter().find(|row| granted.get(&row.student.id).is_some_and(|at| *at > self.state(row, due).due))
    }

    /// Returns when a student's submission or grade in Moodle was last modified.
    fn last_change(&self, row: &Enrolled) -> Option<jiff::civil::DateTime> {
        let columns = self.moodle()?;
        let times = row.cells.get(columns.submitted..columns.feedback.unwrap_or(row.cells.len()))?;
        times.iter().filter_map(|cell| local_time(cell)).max()
    }
}

/// Returns how many of a row's cells are filled, and how many excuse the student.
fn settled(row: &Enrolled) -> [usize; 2] {
    let count = |is_wanted: fn(&&String) -> bool| row.cells.iter().filter(is_wanted).count();
    [count(|cell| !cell.is_empty()), count(|cell| *cell == EXCUSED)]
}

/// Returns the order that some rows show, unless others contradict it.
fn unanimous(orders: impl Iterator<Item = Ordering>) -> Ordering {
    let mut orders = orders.filter(|order| order.is_ne());
    let Some(first) = orders.next() else { return Ordering::Equal };
    if orders.all(|order| order == first) { first } else { Ordering::Equal }
}

/// Returns the digits of the time in a name such as Canvas's `2026-10-09T1012_Grades-Ops.csv`, up to the minute.
fn time_in(name: &str) -> Option<String> {
    let is_date =
        |text: &str| text.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).eq(*b"0000-00-00");
    let start = (0..name.len()).find(|at| name.get(*at..at + 10).is_some_and(is_date))?;
    let time = name[start..].split(|c: char| !c.is_ascii_digit() && !"-T".contains(c)).next()?;
    Some(time.chars().filter(char::is_ascii_digit).take(12).collect()).filter(|digits: &String| digits.len() == 12)
}
