//! Finds students by any id, login, email address or name that the roster has.

use std::collections::{BTreeMap, BTreeSet};

use super::gradebook::{Enrolled, Gradebook};
use super::{Label, System};
use crate::{Roster, Student};

/// The most words that a key may have, and the most words of a file name that are searched.
const MAX_KEY_WORDS: usize = 10;
const MAX_NAME_WORDS: usize = 60;

/// Positions in the roster.
type Students = BTreeSet<usize>;

/// The students that a name could refer to.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Match {
    /// Nobody in the roster.
    #[default]
    Nobody,
    /// These students together, by their positions in the roster. Usually there is one.
    Found(Vec<usize>),
    /// Perhaps one of these students.
    Ambiguous(Vec<usize>),
}

impl Match {
    fn of(students: &Students) -> Self {
        let all: Vec<usize> = students.iter().copied().collect();
        match all.len() {
            0 => Self::Nobody,
            1 => Self::Found(all),
            _ => Self::Ambiguous(all),
        }
    }

    /// Returns the student, if the match is exactly one.
    pub fn one(&self) -> Option<usize> {
        match self {
            Self::Found(all) if all.len() == 1 => all.first().copied(),
            _ => None,
        }
    }

    fn or(self, other: impl FnOnce() -> Self) -> Self {
        if self == Self::Nobody { other() } else { self }
    }
}

/// An index of a class's students.
#[derive(Debug, Clone, Default)]
pub struct Directory {
    roster: Roster,
    /// The roster's own ids, in lowercase.
    ids: BTreeMap<String, usize>,
    /// All ids, logins and addresses, as [`words`] joined by spaces.
    keys: BTreeMap<String, Students>,
    /// The spellings of all names, likewise.
    names: BTreeMap<String, Students>,
    numbers: BTreeMap<(System, String), usize>,
    groups: BTreeMap<String, Students>,
    group_of: BTreeMap<usize, String>,
    /// The course's groups, by [`folder_key`] and then by name.
    course_groups: BTreeMap<String, BTreeMap<String, Students>>,
    /// Whether the roster is an anonymous worksheet, which has none of the ids that the sheets have.
    pub(crate) is_anonymous: bool,
}

impl Directory {
    /// Indexes a roster.
    pub fn new(roster: Roster) -> Self {
        let mut directory = Self::default();
        for (at, student) in roster.students.iter().enumerate() {
            directory.ids.insert(student.id.to_lowercase(), at);
            directory.index(at, student, &[]);
        }
        Self { roster, ..directory }
    }

    /// Adds what a gradebook knows about the students. Returns the position of each of its rows in the roster, if it has one.
    pub fn link(&mut self, book: &Gradebook) -> Vec<Option<usize>> {
        let found = self.recognize_all(book);
        for (row, at) in book.students.iter().zip(&found) {
            let Some(at) = *at else { continue };
            self.index(at, &row.student, &row.ids);
            self.numbers.extend(book.system().zip(row.number.clone()).map(|key| (key, at)));
            if let Some(group) = &row.group {
                self.join(group, at);
            }
            for group in book.groups_of(row) {
                self.course_groups.entry(folder_key(group)).or_default().entry(group.into()).or_default().insert(at);
            }
        }

        self.is_anonymous |= book.is_anonymous() && book.roster().students == self.roster.students;
        found
    }

    /// Returns the position in the roster of each of a gradebook's rows.
    fn recognize_all(&self, book: &Gradebook) -> Vec<Option<usize>> {
        let found: Vec<Option<usize>> = book.students.iter().map(|row| self.recognize(row)).collect();
        let mut rows = BTreeMap::<usize, usize>::new();
        found.iter().flatten().for_each(|at| *rows.entry(*at).or_default() += 1);

        // Of two rows that seem to be the same student, only one with that student's id is.
        let is_certain = |row: &Enrolled, at: usize| rows.get(&at) == Some(&1) || self.by_ids(row) == Some(at);
        book.students.iter().zip(found).map(|(row, at)| at.filter(|at| is_certain(row, *at))).collect()
    }

    fn by_ids(&self, row: &Enrolled) -> Option<usize> {
        let own = self.ids.get(&row.student.id.to_lowercase()).copied();
        // A course system's own number may equal another student's id by chance.
        let same = own.filter(|at| row.number.is_none() || self.roster.students.get(*at) == Some(&row.student));
        let others = row.ids.iter().filter(|id| Some(*id) != row.number.as_ref());
        let by_key = |id: &String| lookup(&self.keys, id).one();
        same.or_else(|| by_key(&row.student.email)).or_else(|| others.filter_map(by_key).next()).or(own)
    }

    fn recognize(&self, row: &Enrolled) -> Option<usize> {
        self.by_ids(row).or_else(|| lookup(&self.names, &row.student.name).one())
    }

    fn index(&mut self, at: usize, student: &Student, ids: &[String]) {
        let mailbox = student.email.split('@').next().unwrap_or_default();
        for key in [&student.id, &student.email, mailbox].into_iter().chain(ids.iter().map(String::as_str)) {
            self.keys.entry(words(key).join(" ")).or_default().insert(at);
        }

        // Course systems start a name at its first or its last part, and Canvas leaves out the spaces.
        let german = student.name.replace('ä', "ae").replace('ö', "oe").replace('ü', "ue");
        let from_parts = format!("{} {}", student.first_name, student.last_name);
        for mut name in [words(&student.name), words(&german), words(&from_parts)] {
            for _ in 0..name.len().min(MAX_KEY_WORDS) {
                name.rotate_left(1);
                for spelling in [name.join(" "), name.concat()] {
                    self.names.entry(spelling).or_default().insert(at);
                }
            }
        }
        self.keys.remove("");
    }

    /// Recognizes the students of `earlier` rosters, oldest first, whose names or addresses have changed since. Their former ones
    /// still refer to them, and one whose id is a name or an address keeps the id that they had. Returns the positions and former
    /// addresses of those who were recognized only by their names.
    pub(crate) fn remember(&mut self, earlier: &[Student]) -> Vec<(usize, String)> {
        let mut by_name = Vec::new();
        for former in earlier {
            if self.ids.contains_key(&former.id.to_lowercase()) {
                continue;
            }

            let students = &self.roster.students;
            let has_address =
                |at: &usize| !former.email.is_empty() && students[*at].email.eq_ignore_ascii_case(&former.email);
            let others = || earlier.iter().filter(|other| other.id != former.id);
            let is_newcomer = |at: &usize| {
                !others().flat_map(|one| [&one.id, &one.email]).any(|key| key.eq_ignore_ascii_case(&students[*at].id))
            };
            let same_address = lookup(&self.keys, &former.email).one().filter(has_address).filter(is_newcomer);
            // Of those with that name, exactly one must have gone, and exactly one have come.
            let same_name = || {
                let is_gone =
                    |other: &Student| other.name == former.name && !self.ids.contains_key(&other.id.to_lowercase());
                let namesakes =
                    (0..students.len()).filter(|at| !former.name.is_empty() && students[*at].name == former.name);
                Match::of(&namesakes.filter(is_newcomer).collect()).one().filter(|_| !others().any(is_gone))
            };
            let Some(at) = same_address.or_else(same_name) else { continue };

            let student = &mut self.roster.students[at];
            if [&student.email, &student.name].contains(&&student.id) {
                let is_confirmed = earlier.iter().any(|one| one.id == former.id && one.email == student.email);
                by_name.extend((!is_confirmed).then(|| (at, former.email.clone())));
                student.id.clone_from(&former.id);
                self.ids.insert(former.id.to_lowercase(), at);
            }
        }

        for former in earlier {
            let Some(&at) = self.ids.get(&former.id.to_lowercase()) else { continue };
            // Somebody else may have that name or address by now.
            let is_free = |text: &String| match self.find(text) {
                Match::Nobody => true,
                Match::Found(all) | Match::Ambiguous(all) => all.contains(&at),
            };
            if self.roster.students[at] != *former && is_free(&former.name) && is_free(&former.email) {
                self.index(at, former, &[]);
            }
        }
        by_name
    }

    /// Puts a student into a group, and out of any earlier one.
    pub(crate) fn join(&mut self, group: &str, student: usize) {
        if let Some(members) = self.group_of.insert(student, group.to_owned()).and_then(|old| self.groups.get_mut(&old))
        {
            members.remove(&student);
        }
        self.groups.entry(group.to_owned()).or_default().insert(student);
    }

    /// Returns the members of a student's group, including the student.
    pub fn teammates(&self, student: usize) -> Vec<usize> {
        let members = self.group_of.get(&student).and_then(|group| self.groups.get(group));
        members.map_or(vec![student], |members| members.iter().copied().collect())
    }

    /// Returns whether the course has a group of this name.
    pub fn is_group(&self, name: &str) -> bool {
        self.course_groups.contains_key(&folder_key(name))
    }

    /// Returns the students.
    pub fn roster(&self) -> &Roster {
        &self.roster
    }

    /// Looks up text that is all one id, login, email address or name.
    pub fn find(&self, text: &str) -> Match {
        let id = self.ids.get(&text.trim().to_lowercase()).map_or(Match::Nobody, |at| Match::Found(vec![*at]));
        id.or(|| lookup_in(&[&self.keys, &self.names], &words(text).join(" ")).map_or(Match::Nobody, Match::of))
    }

    /// Like [`find`](Self::find), for text that a course system has put where a login belongs.
    fn find_login(&self, text: &str) -> Match {
        let found = self.find(text);
        if found.one().is_some() { found } else { lookup(&self.keys, text).or(|| found) }
    }

    /// Finds the student that a file or folder is named after.
    pub fn identify(&self, name: &str) -> Match {
        let Some(label) = Label::parse(name) else {
            // The search leaves out short ids, as in `cy.v2.md`.
            let start = name.split('.').next().unwrap_or(name);
            return self
                .find(name)
                .or(|| self.find(crate::stem(name)))
                .or(|| self.search(name))
                .or(|| self.find(start));
        };

        // Try group names before the number, because in Moodle a group's number may also be a student's.
        if let Some(members) = self.groups.get(&label.owner).filter(|members| !members.is_empty()) {
            return Match::Found(members.iter().copied().collect());
        }
        if label.system == System::Moodle
            && let Some(groups) = self.course_groups.get(&folder_key(&label.owner))
        {
            let members = groups.values().flatten().copied().collect();
            return if groups.len() == 1 { Match::Found(members) } else { Match::Ambiguous(members) };
        }

        let by_owner = match label.system {
            System::Blackboard => self.split_title(&label).map_or(Match::Nobody, |(_, found)| found),
            // Moodle may put a group's name before the student's, so search the text for names. Don't search it for
            // ids, which could match one word of a stranger's name.
            _ => self.find(&label.owner).or(|| settle(self.mentions(&label.owner, &[&self.names]))),
        };

        self.reconcile_with_number(label, by_owner)
    }

    /// Returns the student who has the label's number in the course system, unless `by_owner`, the match for the label's
    /// name, contradicts it.
    fn reconcile_with_number(&self, label: Label, by_owner: Match) -> Match {
        match (self.numbers.get(&(label.system, label.number)), by_owner) {
            (Some(at), Match::Found(named) | Match::Ambiguous(named)) if !named.contains(at) => {
                Match::Ambiguous([&[*at], &named[..]].concat())
            }
            (Some(at), _) => Match::Found(vec![*at]),
            // This may be a namesake who isn't in the roster.
            (None, Match::Found(named)) if self.has_numbers_of(label.system) => Match::Ambiguous(named),
            (None, by_owner) => by_owner,
        }
    }

    fn has_numbers_of(&self, system: System) -> bool {
        let first = self.numbers.range((system, String::new())..).next();
        first.is_some_and(|((found, _), _)| *found == system)
    }

    /// Splits a label from Blackboard into the assignment's title, with its final underscore, and the student. Both parts may
    /// contain underscores, so this takes the longest username that the roster has.
    pub fn split_title(&self, label: &Label) -> Option<(String, Match)> {
        let splits = label.owner.match_indices('_').map(|(at, _)| label.owner.split_at(at + 1));
        let mut splits = splits
            .filter(|_| label.system == System::Blackboard)
            .map(|(title, user)| (title.to_owned(), self.find_login(user)));
        splits.find(|(_, found)| *found != Match::Nobody)
    }

    /// Finds the student who has one of these ids, addresses or names. A name isn't enough if the email addresses differ,
    /// because that may be a namesake.
    pub fn find_any(&self, keys: &[String]) -> Option<usize> {
        let has_email = keys.iter().any(|key| key.contains('@'));
        keys.iter().find_map(|key| {
            let is_id = lookup(&self.keys, key) != Match::Nobody;
            self.find(key).one().filter(|at| is_id || !has_email || self.roster.students[*at].email.is_empty())
        })
    }

    /// Finds a student whose id or name is part of `text`.
    pub fn search(&self, text: &str) -> Match {
        settle(self.mentions(text, &[&self.keys, &self.names]))
    }

    /// Returns the candidates for each person that `text` mentions, in order.
    ///
    /// Each of `maps` leads from a key, such as a name or an id, to the students who have it.
    fn mentions(&self, text: &str, maps: &[&BTreeMap<String, Students>]) -> Vec<Students> {
        let mut words = words(text);
        words.truncate(MAX_NAME_WORDS);

        let mut people = Vec::<Students>::new();
        let mut last_match_end = 0;
        for start in 0..words.len() {
            // Take the longest known phrase `words[start..end]`. It must end after the last match, or it would be a
            // part of that one.
            let shortest_end = start.max(last_match_end) + 1;
            let longest_end = words.len().min(start + MAX_KEY_WORDS);
            for end in (shortest_end..=longest_end).rev() {
                let Some(found) = lookup_phrase(maps, &words[start..end]) else { continue };

                // Phrases that share a candidate mean the same person, so an id beside a name tells namesakes apart.
                match people.iter_mut().find(|candidates| !candidates.is_disjoint(found)) {
                    Some(candidates) => candidates.retain(|student| found.contains(student)),
                    None => people.push(found.clone()),
                }
                last_match_end = end;
                break;
            }
        }
        people
    }

    /// Looks up the `Student` line of a sheet, which may name several students. Returns each name with its match.
    pub fn find_all(&self, text: &str) -> Vec<(String, Match)> {
        let whole = self.find(text);
        if whole != Match::Nobody {
            return vec![(text.to_owned(), whole)];
        }

        let listed = [" and ", " und "].iter().fold(text.replace('`', ""), |text, word| text.replace(word, ";"));
        let parts = self.split_list(&listed).into_iter();
        let all: Vec<_> = parts.flat_map(|part| self.find_each(part)).take(crate::limits::GROUP + 1).collect();
        if all.iter().all(|(_, found)| *found == Match::Nobody) {
            return vec![(text.to_owned(), self.search(text))];
        }
        all
    }

    /// Splits a list of students at its separators, or at spaces if it has none and every word is a student.
    fn split_list<'t>(&self, listed: &'t str) -> Vec<&'t str> {
        // A comma separates students, except in `Quill, Ada`.
        let parts = listed.split([';', '&', '+', '/', '、']).flat_map(|part| match self.find(part) {
            Match::Nobody => part.split(',').collect(),
            _ => vec![part],
        });

        let mut parts: Vec<&str> = parts.map(str::trim).filter(|part| !part.is_empty()).collect();
        if listed.split_whitespace().all(|word| self.find(word).one().is_some()) && parts.len() == 1 {
            parts = listed.split_whitespace().collect();
        }
        parts
    }

    /// Looks up one part of a list as a whole, or else finds each person that it mentions.
    fn find_each(&self, part: &str) -> Vec<(String, Match)> {
        match (self.find(part), self.mentions(part, &[&self.keys, &self.names])) {
            (Match::Nobody, people) if !people.is_empty() => {
                people.iter().map(|person| (part.to_owned(), Match::of(person))).collect()
            }
            (whole, _) => vec![(part.to_owned(), whole)],
        }
    }
}

/// Splits text into comparable words. A long number loses its leading zeros, as it does in a spreadsheet.
fn words(text: &str) -> Vec<String> {
    let plain = |word: String| {
        word.parse::<u64>().ok().filter(|number| *number >= 10_000).map_or(word, |number| number.to_string())
    };
    crate::text::words(text).into_iter().map(plain).collect()
}

/// Returns a group's name without the punctuation that Moodle drops or replaces in a folder's name.
fn folder_key(group: &str) -> String {
    words(group).concat()
}

/// Returns the match for a text that should mention one person.
fn settle(people: Vec<Students>) -> Match {
    Match::of(&people.into_iter().flatten().collect())
}

fn lookup(map: &BTreeMap<String, Students>, text: &str) -> Match {
    map.get(&words(text).join(" ")).map_or(Match::Nobody, Match::of)
}

/// Looks up part of a longer text.
fn lookup_phrase<'m>(maps: &[&'m BTreeMap<String, Students>], words: &[String]) -> Option<&'m Students> {
    let phrase = words.join(" ");
    // A short number could be a participant number, a submission number or a year.
    let is_distinctive = phrase.len() > 4 || (phrase.len() > 2 && phrase.contains(|c: char| !c.is_ascii_digit()));
    if !is_distinctive {
        return None;
    }
    lookup_in(maps, &phrase)
}

/// Looks up a phrase in the first of `maps` that has it, unless a later one adds candidates to those. That happens if an
/// address such as `kim.lee@` spells its owner's name, which doesn't tell them from a namesake.
fn lookup_in<'m>(maps: &[&'m BTreeMap<String, Students>], phrase: &str) -> Option<&'m Students> {
    let found = maps.iter().filter_map(|map| map.get(phrase));
    found.reduce(|first, later| if later.is_superset(first) { later } else { first })
}
