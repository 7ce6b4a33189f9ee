//! Puts all of a gradebook's downloads together as one, in which every submission appears once.

use std::collections::{BTreeMap, BTreeSet};

use classroom::course::{Label, Match};
use classroom::due::moment;
use classroom::marking::{Arrival, Decision, Log, Ruling};
use classroom::report::Subject;
use classroom::submission::{FileRecord, FileStatus};
use jiff::Timestamp;
use lab_runner::assignment::Class;
use lab_runner::digest::key;
use lab_runner::error::CliError;

use super::exports::History;
use super::metadata::Index;
use super::record::{self, Receipt, Record, Stored};
use super::tree::Node;
use super::{Download, Pending, anonymous, listing, titles};
use crate::gradebook::Store;

/// One submission, which any number of downloads may have had.
struct Work {
    pending: Pending,
    arrival: Arrival,
    /// The listed time and the course system's, by source. Grading a source again corrects what it says.
    times: BTreeMap<String, [Option<Timestamp>; 2]>,
    /// The exports that gave it the course system's time, by source.
    dated_by: BTreeMap<String, Vec<(String, String)>>,
    /// When the first download that had it was saved at the latest, if a worksheet dated that.
    saved: Option<Timestamp>,
    /// When the last download was saved that had it, but came with a worksheet that shows later work.
    outdated: Option<Timestamp>,
    /// The number of the last record that had it.
    last_seen: usize,
    content: String,
    /// A digest that correcting the `Student` line doesn't change.
    unsigned: String,
}

impl Download {
    /// Gives `class` the course system's latest exports in the gradebook.
    pub fn recall_exports(class: &mut Class, store: &Store) -> Result<(), CliError> {
        History::open(Some(store), class)?.add_latest(class)
    }

    /// Lists all work in the gradebook, as the roster and the decisions now attribute it.
    pub fn recall(class: &mut Class, store: &Store, log: &Log) -> Result<Self, CliError> {
        let records = record::all(store, class)?;
        let mut index = Index::default();
        super::read_own_times(&mut index, class)?;

        let mut download = Self::default();
        let mut left_out = Vec::new();
        let all = distinct_work(&records, class, store)?;
        download.received = last_received(&all, class);
        let last_at: BTreeMap<_, _> = all.iter().map(|work| (work.place(), work.last_seen)).collect();
        for mut work in all {
            let is_revised = last_at[&work.place()] > work.last_seen;
            match work.settle(class, log, &mut index, is_revised) {
                Some(record) => left_out.push((record, work.arrival)),
                None => {
                    download.pending.push(work.pending);
                    download.arrivals.push(work.arrival);
                }
            }
        }

        let mut listed: BTreeSet<String> = left_out.iter().map(|(file, _)| file.path.clone()).collect();
        listed.extend(download.pending.iter().map(|pending| pending.path.clone()));
        let latest: BTreeMap<_, _> = records.iter().map(|record| (&record.source, record)).collect();
        for record in latest.values() {
            download.unfetched.extend(record.unfetched.clone());
            for file in record.ignored.iter().filter(|file| listed.insert(file.path.clone())) {
                let arrival = arrival(record, &file.path, "");
                let mut file = file.clone();
                file.needs_attention &=
                    matches!(log.ruling_on([Subject::File(arrival.id.clone())].into_iter()), Ok(None));
                left_out.push((file, arrival));
            }
        }

        for (file, arrival) in left_out {
            download.ignored.push(file);
            download.arrivals.push(arrival);
        }
        download.graded_earlier = records.iter().flat_map(|record| record.graded_earlier.clone()).collect();
        download.times = index.times_of(&class.roster);
        download.link(class, false);
        Ok(download)
    }
}

/// Returns each submission once, in the order in which they arrived.
fn distinct_work(records: &[Record], class: &Class, store: &Store) -> Result<Vec<Work>, CliError> {
    let mut all: Vec<Work> = Vec::new();
    let mut by_content: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    let mut by_id: BTreeMap<String, usize> = BTreeMap::new();
    // The course system's time belongs to the first content that had it. Any other came with a worksheet of another day.
    let mut dated = BTreeMap::new();
    for (number, record) in records.iter().enumerate() {
        let titles = titles(record.uploads.iter().map(|receipt| &receipt.name), class);
        let mut uploads: Vec<Work> = record
            .uploads
            .iter()
            .map(|receipt| Work::read(receipt, record, number, store))
            .collect::<Result<_, _>>()?;
        // A known file claims its submission before a look-alike can.
        uploads.sort_by_key(|work| !by_id.contains_key(&work.arrival.id));

        for mut work in uploads {
            work.pending.attribute(None, &titles, class);
            let id = work.arrival.id.clone();

            // Two files of one download are never merged.
            let same_content = by_content.entry(work.content.clone()).or_default();
            let is_free = |at: &usize| all[*at].last_seen < number;
            let copy = || same_content.iter().copied().filter(is_free).find(|at| all[*at].is_same(&work, class));
            let at = by_id.get(&id).copied().filter(is_free).or_else(copy);

            if let Some(at) = at {
                work.drop_time_of_later_work(&all[at]);
            }
            for [_, received] in work.times.values_mut() {
                let first =
                    dated.entry((work.pending.path.clone(), *received)).or_insert_with(|| work.unsigned.clone());
                *received = received.filter(|_| *first == work.unsigned);
            }

            by_id.insert(id, at.unwrap_or(all.len()));
            match at {
                Some(at) => all[at].merge(work),
                None => {
                    same_content.push(all.len());
                    all.push(work);
                }
            }
        }
    }
    Ok(all)
}

/// Returns when the course system last received work from each student, by position in the roster, if it has dated all of theirs.
fn last_received(all: &[Work], class: &Class) -> BTreeMap<usize, Timestamp> {
    let mut times: BTreeMap<usize, Vec<Option<Timestamp>>> = BTreeMap::new();
    for work in all {
        for author in anonymous::authors(&work.pending, class) {
            times.entry(author).or_default().push(work.last_received().max(work.outdated));
        }
    }

    let dated = times.into_iter().filter(|(_, times)| !times.contains(&None));
    dated.filter_map(|(author, times)| Some((author, times.into_iter().flatten().max()?))).collect()
}

fn arrival(record: &Record, path: &str, content: &str) -> Arrival {
    let mut arrival = Arrival::default();
    arrival.id = key(&[path.as_bytes(), content.as_bytes()]).chars().take(12).collect();
    arrival.copies.insert(arrival.id.clone());
    arrival.source = record.source.replace(char::is_control, "?");
    arrival.time = moment(&record.time).unwrap_or_default();
    arrival
}

/// Returns a digest of the lines to `keep`, whatever their endings, which Git may convert.
fn digest_of_lines(bytes: &[u8], keep: impl Fn(&str) -> bool) -> String {
    let Ok(text) = std::str::from_utf8(bytes) else { return key(&[bytes]) };
    let kept: String = text.split_inclusive('\n').filter(|line| keep(line)).collect();
    key(&[kept.replace("\r\n", "\n").as_bytes()])
}

fn is_signature(line: &str) -> bool {
    line.trim_start_matches(['-', '*', ' ']).starts_with("Student")
}

impl Work {
    fn read(receipt: &Receipt, record: &Record, number: usize, store: &Store) -> Result<Self, CliError> {
        let mut files = Vec::new();
        let mut content = Vec::new();
        let mut unsigned = Vec::new();
        for (path, stored) in &receipt.files {
            let (node, bytes) = match stored {
                Stored::File(digest) => store.file(digest).map(|(path, bytes)| (Node::Disk(path), bytes))?,
                Stored::Link => (Node::Link, Vec::new()),
                Stored::Unreadable => (Node::Folder(Default::default()), Vec::new()),
            };
            files.push((path.clone(), node));

            // A single file's name doesn't matter, because course systems change it.
            content.extend((receipt.files.len() > 1).then(|| path.clone()));
            content.push(digest_of_lines(&bytes, |_| true));
            unsigned.push(digest_of_lines(&bytes, |line| !is_signature(line)));
        }

        let [content, unsigned] =
            [content, unsigned].map(|parts| key(&Vec::from_iter(parts.iter().map(String::as_bytes))));
        let Receipt { name, path, listed, is_nested, submitted, received, comment, .. } = receipt.clone();
        let [listed_time, received] = [submitted, received].map(|time| time.as_deref().and_then(moment));

        // A time in the future only shows that the clocks differ.
        let saved = record.saved.as_deref().and_then(moment).filter(|_| received <= moment(&record.time));
        let outdated = saved.filter(|saved| received > Some(*saved));
        let times = [listed_time, received.filter(|_| outdated.is_none())];
        Ok(Self {
            saved,
            outdated,
            arrival: arrival(record, &path, &content),
            pending: Pending { name, path, files, listed, is_nested, comment, is_recorded: true, ..Pending::default() },
            times: [(record.source.clone(), times)].into(),
            dated_by: [(record.source.clone(), record.exports.clone())].into(),
            last_seen: number,
            content,
            unsigned,
        })
    }

    /// Returns what stays the same when the teacher corrects the student's id in the file.
    fn place(&self) -> [String; 3] {
        [&self.arrival.source, &self.pending.path, &self.unsigned].map(String::clone)
    }

    /// Returns whether `later`, which has the same content, is this submission again. Work without a student may have been renamed.
    fn is_same(&self, later: &Self, class: &Class) -> bool {
        let authors = anonymous::authors(&self.pending, class);
        if authors.is_empty() {
            return self.pending.name == later.pending.name || self.times.contains_key(&later.arrival.source);
        }
        authors.first() == anonymous::authors(&later.pending, class).first()
    }

    fn last_received(&self) -> Option<Timestamp> {
        self.times.values().filter_map(|[_, received]| *received).max()
    }

    /// A download that is graded again with a newer worksheet would get the time of a submission that it lacks.
    fn drop_time_of_later_work(&mut self, known: &Self) {
        let source = &self.arrival.source;
        let first = known.times.get(source).and_then(|[_, received]| *received);
        if first.is_some() && self.last_received() > first && known.dated_by.get(source) != self.dated_by.get(source) {
            self.times.values_mut().for_each(|[_, received]| *received = None);
        }
    }

    fn merge(&mut self, later: Self) {
        // Canvas gives every upload a new name, and the other systems a new time.
        let has_new_name =
            Label::parse(&later.pending.name).is_some() && !self.arrival.copies.contains(&later.arrival.id);
        let has_new_time = !self.times.contains_key(&later.arrival.source)
            && self.last_received().is_some_and(|known| later.last_received() > Some(known));
        if has_new_name || has_new_time {
            self.arrival.repeated = Some(later.arrival.time);
        }
        if later.last_received().is_some() {
            self.dated_by.extend(later.dated_by);
        }

        // A course system's name is worth keeping, because the feedback goes back under it.
        let rank = |one: &Pending| (Label::parse(&one.name).is_some(), matches!(one.named, Match::Found(_)));
        if self.arrival.source == later.arrival.source || rank(&later.pending) > rank(&self.pending) {
            let earlier = std::mem::replace(&mut self.pending, later.pending);
            // Decisions refer to the bytes of the first copy.
            for ((_, node), (_, first)) in self.pending.files.iter_mut().zip(earlier.files) {
                *node = first;
            }
        }

        for (source, [listed, received]) in later.times {
            let known = self.times.entry(source).or_default();
            *known = [listed, received.or(known[1])];
        }
        self.arrival.copies.extend(later.arrival.copies);
        self.saved = self.saved.into_iter().chain(later.saved).min();
        self.outdated = self.outdated.max(later.outdated);
        self.last_seen = later.last_seen;
    }

    /// Returns when the course system first received it. A worksheet names no file, so of two times before the file was first
    /// saved, the earlier may be that of other work. If that would change the penalty, the time is unknown.
    fn first_received(&self, class: &Class) -> Option<Timestamp> {
        let times = self.times.values().filter_map(|[_, received]| *received);
        let Some(saved) = self.saved else { return times.min() };
        let possible = BTreeSet::from_iter(times.filter(|time| *time <= saved));
        if possible.len() < 2 {
            return possible.first().copied();
        }

        let author = anonymous::authors(&self.pending, class).first().map(|at| class.roster.students[*at].id.as_str());
        let penalty = |time: Option<&Timestamp>| {
            let late = class.assignment.lateness_of(author.unwrap_or_default(), time.copied());
            late.map_or((false, 0), |late| (late.closed, late.percent))
        };
        possible.first().copied().filter(|_| penalty(possible.first()) == penalty(possible.last()))
    }

    /// Applies the teacher's decisions and settings. Returns the file's record if it isn't graded.
    fn settle(&mut self, class: &Class, log: &Log, index: &mut Index, is_revised: bool) -> Option<FileRecord> {
        let pending = &mut self.pending;
        let copies = || self.arrival.copies.iter().cloned();
        let (owner, date) =
            match (log.ruling_on(copies().map(Subject::File)), log.ruling_on(copies().map(Subject::Time))) {
                (Ok(owner), Ok(date)) => (owner, date),
                (Err(decisions), _) => return Some(conflict(pending, &decisions, class)),
                (_, Err(decisions)) => {
                    let mut record = conflict(pending, &decisions, class);
                    record.reason += &format!(". Settle that with `swarmlab mark date {} TIME`", self.arrival.id);
                    return Some(record);
                }
            };

        if let Some(Decision { ruling: Ruling::Assign(students), .. }) = owner {
            pending.attribute(Some(students.clone()), &BTreeSet::new(), class);
        } else if let Some(withdrawal) = owner {
            return Some(FileRecord::ignored(&pending.path, &withdrawal.to_string()));
        }
        if listing::is_ignored(&pending.path, class) {
            return Some(FileRecord::ignored(&pending.path, "`ignore` lists it"));
        }
        if is_revised && !class.roster.students.is_empty() && anonymous::authors(pending, class).is_empty() {
            return Some(FileRecord::ignored(&pending.path, "this earlier version of the file names no student"));
        }

        let listed = self.times.values().filter_map(|[listed, _]| *listed).min();
        let decided = date.and_then(|date| if let Ruling::Date(time) = &date.ruling { moment(time) } else { None });
        pending.submitted = decided.or_else(|| pending.listed_time(index, class)).or(listed);
        self.pending.received = self.first_received(class);
        None
    }
}

fn conflict(pending: &Pending, decisions: &[&Decision], class: &Class) -> FileRecord {
    let why: Vec<String> = decisions.iter().map(ToString::to_string).collect();
    let mut record = FileRecord::ignored(&pending.path, &why.join(", but "));
    record.status = FileStatus::Ambiguous;
    record.needs_attention = true;

    record.students.extend(anonymous::authors(pending, class).iter().map(|at| class.roster.students[*at].id.clone()));
    for decision in decisions {
        if let Ruling::Assign(students) = &decision.ruling {
            record.students.extend(students.iter().cloned());
        }
    }
    record
}
