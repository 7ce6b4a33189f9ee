//! Matches submissions to students, shares them within groups, and numbers each student's attempts.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use lab::Diagnostic;
use serde::{Deserialize, Serialize};

use super::owners::Owners;
use super::parse::{Parsed, RawSubmission, Submission, parse};
use crate::assignment::sheet::Sheet;
use crate::assignment::{Assignment, Edition, Keep, Stamp};
use crate::course::{Directory, Label, Match};
use crate::files::shown;
use crate::{Roster, Student, digest, limits, text};

/// A submission, and what the download says about it.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Upload {
    /// The submission.
    pub raw: RawSubmission,
    /// Its path in the download.
    pub path: String,
    /// The students that its name or the course system's metadata refers to.
    pub named: Match,
    /// Whether `named` comes from the teacher or from metadata, rather than from the name.
    pub is_assigned: bool,
    /// Whether it was found in a folder or archive that another student could have handed in.
    pub is_doubtful: bool,
    /// Whether its sheet names the same student as another anonymous participant's.
    pub is_contested: bool,
    /// The students in the metadata who aren't in the roster.
    pub unknown: Vec<String>,
    /// When the course system received it. A time that the teacher lists takes precedence.
    pub received: Option<Timestamp>,
}

impl Upload {
    /// Creates an upload.
    pub fn new(raw: RawSubmission, path: String, named: Match) -> Self {
        Self {
            raw,
            path,
            named,
            is_assigned: false,
            is_doubtful: false,
            is_contested: false,
            unknown: Vec::new(),
            received: None,
        }
    }
}

/// What became of a submitted file or folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FileStatus {
    /// Its answers are graded.
    Graded,
    /// It was too late, exceeds the attempt limit or was replaced by a later one.
    NotCounted,
    /// It belongs to a student, but has no answers that can be read.
    Unreadable,
    /// It belongs to no student in the roster.
    Unmatched,
    /// It could belong to several students.
    Ambiguous,
    /// It isn't a submission.
    Ignored,
}

/// One line in the account of all files.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FileRecord {
    /// The path in the download, made safe to print.
    pub path: String,
    /// What became of it.
    pub status: FileStatus,
    /// The ids of its students, or of the candidates if it is ambiguous.
    pub students: Vec<String>,
    /// Why. Empty if there is nothing to explain.
    pub reason: String,
    /// Whether a student may lack credit for it until the teacher acts.
    pub needs_attention: bool,
    /// Whether it may be the work of a group whose other members are unknown.
    #[serde(skip)]
    pub(crate) may_be_shared: bool,
}

impl FileRecord {
    /// Returns the record of a file that isn't a submission.
    pub fn ignored(path: &str, reason: &str) -> Self {
        let path = path.split('/').map(shown).collect::<Vec<_>>().join("/");
        Self {
            path,
            status: FileStatus::Ignored,
            students: Vec::new(),
            reason: reason.into(),
            needs_attention: false,
            may_be_shared: false,
        }
    }

    /// Adds a reason, unless another member's attempt has already added it.
    fn add_reason(&mut self, reason: &str) {
        if !self.reason.contains(reason) {
            self.reason += if self.reason.is_empty() { "" } else { ". Also, " };
            self.reason += reason;
        }
    }

    /// Returns the status as people write it.
    pub fn word(&self) -> &'static str {
        match self.status {
            FileStatus::Graded => "graded",
            FileStatus::NotCounted => "not counted",
            FileStatus::Unreadable => "unreadable",
            FileStatus::Unmatched => "unmatched",
            FileStatus::Ambiguous => "ambiguous",
            FileStatus::Ignored => "ignored",
        }
    }

    /// Returns the status, students and reason in one phrase.
    pub fn describe(&self) -> String {
        let students =
            if self.students.is_empty() { String::new() } else { format!(" ({})", self.students.join(", ")) };
        format!("{}{students}{}{}", self.word(), if self.reason.is_empty() { "" } else { ": " }, self.reason)
    }
}

/// Where a student's attempt came from.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Origin {
    /// The position of its record in [`Intake::files`].
    pub file: usize,
    /// The id of the student whose variant the sheet answers.
    pub variant: String,
    /// Whether the student handed it in, rather than another member of their group.
    pub is_own: bool,
    pub(crate) stamp: Stamp,
    digest: String,
    by_claim: bool,
    /// Whether a classmate could have put the author's name on it.
    is_doubtful: bool,
    /// The author, if only the author's sheet says that this student is a partner.
    named_by: Option<String>,
}

/// The attempts of a class.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Intake {
    /// The attempts in roster order, and then by time. A group's submission appears once for each member.
    pub submissions: Vec<Submission>,
    /// The origin of each attempt.
    pub origins: Vec<Origin>,
    /// The account of all files.
    pub files: Vec<FileRecord>,
}

/// Unpacks all submissions and matches them to students. The result is sorted in roster order, and then by attempt.
///
/// `edition` can be any student's version of the assignment. The raw submissions are consumed one at a time, so they
/// don't all need to be in memory at once.
pub fn collect(
    assignment: &Assignment,
    edition: &Edition,
    roster: &Roster,
    uploads: impl IntoIterator<Item = RawSubmission>,
) -> Vec<Submission> {
    let directory = Directory::new(roster.clone());
    let uploads = uploads.into_iter().map(|raw| {
        let (name, named) = (raw.name.clone(), directory.identify(&raw.name));
        Upload::new(raw, name, named)
    });
    Intake::read(assignment, edition, &directory, uploads, &BTreeMap::new(), true).submissions
}

impl Intake {
    /// Like [`collect`], but keeps an account. A file that has neither answers nor a student is only listed there, unless
    /// `keep_strays` is set. An upload without a time gets its author's from `times`, whose keys are positions in the roster.
    pub fn read(
        assignment: &Assignment,
        edition: &Edition,
        directory: &Directory,
        uploads: impl IntoIterator<Item = Upload>,
        times: &BTreeMap<usize, Timestamp>,
        keep_strays: bool,
    ) -> Self {
        let mut files: Vec<FileRecord> = Vec::new();
        let mut attempts: Vec<(Submission, Origin)> = Vec::new();
        for upload in uploads {
            let mut parsed = parse(assignment, edition, upload.raw);
            let (name, size) = (&parsed.submission.name, assignment.exceptions.group_size);
            let top = name.split('/').next().unwrap_or(name);
            let is_exact =
                [top, top.split('.').next().unwrap_or(top)].iter().any(|name| directory.find(name) != Match::Nobody);
            let is_guess =
                !upload.is_assigned && !is_exact && Label::parse(top).is_none() && upload.named.one().is_some();
            let mut owners = Owners::find(directory, name, (upload.named, is_guess), parsed.claim.as_deref(), size);
            // The sheet's id settles a name that the course system lists with another email address.
            let is_settled = |other: &String| {
                let has_id = |at: usize| {
                    parsed
                        .claim
                        .as_ref()
                        .is_some_and(|claim| directory.roster().students[at].id.eq_ignore_ascii_case(claim))
                };
                directory.search(other).one().is_some_and(|at| owners.authors.contains(&at) && has_id(at))
            };
            if let Some(other) =
                upload.unknown.iter().find(|other| !is_settled(other)).filter(|_| !owners.authors.is_empty())
            {
                owners.problems.push(format!("`{}` is also listed for it, but is not in the roster", shown(other)));
            }
            owners.note_other_sheets(directory, &parsed.other_sheets, is_guess);
            owners.is_doubtful = !keep_strays && !owners.authors.is_empty() && (upload.is_doubtful || owners.by_claim);
            if upload.is_contested {
                owners.candidates = std::mem::take(&mut owners.authors);
            }
            if directory.is_anonymous && owners.first.is_none() {
                owners.trust_variant(parsed.claim.as_deref(), !assignment.choices.is_empty());
            }
            if let Some(recipient) = &parsed.stamp.variant {
                owners.use_handout_of(directory, recipient);
            }
            if !upload.is_assigned {
                owners.check_for_unknown_group(directory, top);
            }
            let listed = owners.authors.iter().filter_map(|at| times.get(at).copied()).max();
            parsed.submission.submitted = parsed.submission.submitted.or(listed).or(upload.received);
            let mut record = FileRecord::ignored(&upload.path, "it contains no answers, and its name is no student's");
            if keep_strays
                || parsed.is_work
                || !owners.authors.is_empty()
                || !owners.candidates.is_empty()
                || Label::parse(name).is_some()
            {
                attempts.extend(share(directory, parsed, owners, files.len(), &mut record, keep_strays));
            }
            files.push(record);
        }
        // From here on, the order of the uploads can't matter.
        attempts.sort_by(|(_, one), (_, other)| files[one.file].path.cmp(&files[other.file].path));
        drop_doubtful(&mut attempts, &mut files);
        if directory.is_anonymous {
            report_shared_variants(&attempts, &mut files);
        }
        drop_unconfirmed(&mut attempts, &mut files);
        drop_blank(&mut attempts, &mut files);
        merge_copies(&mut attempts);
        let students = &directory.roster().students;
        let ranks: BTreeMap<&str, usize> =
            students.iter().enumerate().map(|(at, student)| (student.id.as_str(), at)).collect();
        attempts.sort_by_cached_key(|(one, _)| {
            (
                ranks.get(one.student.id.as_str()).copied().unwrap_or(usize::MAX),
                one.student.id.clone(),
                one.submitted,
                natural(&one.name),
            )
        });
        let assignment_digest = assignment.fingerprint();
        for of_student in attempts.chunk_by_mut(|one, other| one.0.student.id == other.0.student.id) {
            note_shared_id(of_student);
            number_attempts(assignment, of_student.iter_mut().map(|(submission, _)| submission));
            for (submission, origin) in of_student {
                submission.fingerprint =
                    digest::hex(&[&assignment_digest, &submission.student.id, &origin.digest].map(String::as_bytes));
                account_for(submission, &mut files[origin.file]);
            }
        }
        let (submissions, origins) = attempts.into_iter().unzip();
        Self { submissions, origins, files }
    }
}

/// Returns a key that sorts `sheet.md` before `sheet-2.md`, and that before `sheet-10.md`.
fn natural(name: &str) -> Vec<(usize, String)> {
    let stem: Vec<char> = name.rsplit_once('.').map_or(name, |(stem, _)| stem).chars().collect();
    let runs = stem.chunk_by(|one, other| one.is_ascii_digit() == other.is_ascii_digit());
    runs.map(|run| (if run.iter().all(char::is_ascii_digit) { run.len() } else { 0 }, run.iter().collect())).collect()
}

/// Returns one attempt for each student that a submission counts for, and fills in its record.
fn share(
    directory: &Directory,
    parsed: Parsed,
    owners: Owners,
    file: usize,
    record: &mut FileRecord,
    keep_strays: bool,
) -> Vec<(Submission, Origin)> {
    let Parsed { mut submission, claim, stamp, digest, .. } = parsed;
    let (name, students) = (submission.name.clone(), &directory.roster().students);
    let id = |at: &usize| students[*at].id.clone();
    submission.notes.extend(owners.note);
    if submission.notes.len() > limits::NOTES {
        let what = format!("{} more problems", submission.notes.len() - limits::NOTES);
        submission.notes.truncate(limits::NOTES);
        submission.notes.push(Diagnostic::new(
            &name,
            1,
            what,
            "the problems above to be fixed first; the rest are then shown",
        ));
    }
    let by_claim = owners.by_claim && claim.is_some();
    let origin = Origin {
        file,
        variant: String::new(),
        is_own: true,
        stamp,
        digest,
        by_claim,
        is_doubtful: owners.is_doubtful,
        named_by: None,
    };
    (record.status, record.needs_attention) = (FileStatus::NotCounted, !owners.problems.is_empty());
    record.may_be_shared = owners.may_be_shared;
    record.reason.clear();
    owners.problems.iter().chain(&owners.remarks).for_each(|reason| record.add_reason(reason));
    let Some(author) = owners.authors.first() else {
        let stem = name.split('.').next().filter(|stem| !stem.is_empty()).unwrap_or(&name).to_owned();
        let stem = Label::parse(&name).map_or(stem, |label| label.stem);
        let own = text::cut(claim.as_deref().unwrap_or(&stem), limits::NAME_CHARS).replace(char::is_control, "?");
        // The unknown student must not be taken for one in the roster.
        let own = if directory.find(&own).one().is_some() { format!("{own} ({})", shown(&name)) } else { own };
        if students.is_empty() {
            record.students = vec![own.clone()];
        } else {
            (record.status, record.reason) = match owners.candidates.is_empty() {
                true => (FileStatus::Unmatched, format!("`{}` is not in the roster", shown(&own))),
                false => (
                    FileStatus::Ambiguous,
                    "its name doesn't identify one student, and the sheet doesn't settle it".into(),
                ),
            };
            (record.students, record.needs_attention) = (owners.candidates.iter().map(id).collect(), true);
            let expected = "an id from the roster; correct the id in the sheet, or add the student to the roster";
            submission.notes.push(Diagnostic::new(&name, 1, &record.reason, expected));
            if submission.sheet.is_none() && !keep_strays {
                return Vec::new();
            }
        }
        submission.student = Student::unknown(&own);
        return vec![(submission, Origin { variant: own, ..origin })];
    };
    let team: BTreeSet<usize> = owners.authors.iter().flat_map(|author| directory.teammates(*author)).collect();
    let variant = owners.variant.unwrap_or_else(|| id(&owners.first.unwrap_or(*author)));
    record.students = team.iter().chain(&owners.partners).map(id).collect();
    let attempt = |at: &usize| {
        let origin = Origin {
            variant: variant.clone(),
            is_own: owners.authors.contains(at),
            by_claim: by_claim && at == author,
            named_by: (!team.contains(at)).then(|| id(author)),
            ..origin.clone()
        };
        (Submission { student: students[*at].clone(), ..submission.clone() }, origin)
    };
    team.iter().chain(&owners.partners).map(attempt).collect()
}

/// Leaves it to the teacher whether work that anyone could have signed competes with a student's own upload.
fn drop_doubtful(attempts: &mut Vec<(Submission, Origin)>, files: &mut [FileRecord]) {
    let has_answers = |submission: &Submission| submission.sheet.as_ref().is_some_and(|sheet| !sheet.is_blank());
    let certain = attempts.iter().filter(|(one, origin)| origin.is_own && !origin.is_doubtful && has_answers(one));
    let has_own: BTreeSet<String> = certain.map(|(one, _)| one.student.id.clone()).collect();

    let mut dropped = BTreeSet::new();
    for (submission, origin) in attempts.iter() {
        let id = &submission.student.id;
        if origin.is_doubtful && origin.is_own && has_answers(submission) && has_own.contains(id) {
            let record = &mut files[origin.file];
            record.status = FileStatus::Ambiguous;
            record.needs_attention = true;
            record.add_reason(&format!("it might not be from `{id}`, who has another upload under their own name"));
            dropped.insert(origin.file);
        }
    }
    attempts.retain(|(_, origin)| !dropped.contains(&origin.file));
}

/// Reports anonymous participants who answer the same variant, because one sheet may be a copy.
fn report_shared_variants(attempts: &[(Submission, Origin)], files: &mut [FileRecord]) {
    let mut users: BTreeMap<&str, BTreeSet<Vec<String>>> = BTreeMap::new();
    for (_, origin) in attempts {
        users.entry(&origin.variant).or_default().insert(files[origin.file].students.clone());
    }

    for (_, origin) in attempts.iter().filter(|(_, origin)| users[origin.variant.as_str()].len() > 1) {
        files[origin.file].needs_attention = true;
        files[origin.file].add_reason("another participant's sheet answers the same student's variant");
    }
}

/// Drops the blank sheets of students who have other work, so that the handout's sheet neither replaces it nor uses up an attempt.
fn drop_blank(attempts: &mut Vec<(Submission, Origin)>, files: &mut [FileRecord]) {
    let is_blank = |submission: &Submission| submission.sheet.as_ref().is_some_and(Sheet::is_blank);
    let has_work: BTreeSet<String> =
        attempts.iter().filter(|(one, _)| !is_blank(one)).map(|(one, _)| one.student.id.clone()).collect();
    attempts.retain(|(submission, origin)| {
        let is_dropped = is_blank(submission) && has_work.contains(&submission.student.id);
        if is_dropped {
            files[origin.file]
                .add_reason(&format!("the sheet is blank, and `{}` has other work", submission.student.id));
        }
        !is_dropped
    });
}

/// Drops the attempts from a partner whom the student's own sheets don't name in return, so that nobody can replace another
/// student's work or use up their attempts.
fn drop_unconfirmed(attempts: &mut Vec<(Submission, Origin)>, files: &mut [FileRecord]) {
    let (mut has_own, mut names) = (BTreeSet::new(), BTreeSet::new());
    for (submission, origin) in attempts.iter() {
        let id = &submission.student.id;
        if origin.is_own {
            has_own.extend(submission.sheet.as_ref().filter(|sheet| !sheet.is_blank()).map(|_| id.clone()));
        }
        names.extend(origin.named_by.clone().map(|author| (author, id.clone())));
    }
    let mut authors = BTreeMap::new();
    attempts.retain(|(submission, origin)| {
        let (id, record) = (&submission.student.id, &mut files[origin.file]);
        if origin
            .named_by
            .as_ref()
            .is_some_and(|author| has_own.contains(id) && !names.contains(&(id.clone(), author.clone())))
        {
            record.students.retain(|student| student != id);
            record.add_reason(&format!("it also names `{id}`, who handed in work of their own"));
            if origin.variant == *id {
                authors.extend(origin.named_by.clone().map(|author| (origin.file, author)));
            }
            return false;
        }
        true
    });

    // Naming a classmate first must not make a copy of their variant correct.
    for (_, origin) in attempts {
        if let Some(author) = authors.get(&origin.file) {
            origin.variant.clone_from(author);
        }
    }
}

/// Counts work that several members of a group handed in only once for each, with the time of the earliest copy.
fn merge_copies(attempts: &mut Vec<(Submission, Origin)>) {
    let key = |submission: &Submission, origin: &Origin| (submission.student.id.clone(), origin.digest.clone());
    let (mut seen, mut earliest) = (BTreeSet::new(), BTreeMap::new());
    for (submission, origin) in attempts.iter() {
        if origin.is_own {
            seen.insert(key(submission, origin));
        } else if let Some(time) = submission.submitted {
            earliest.entry(key(submission, origin)).and_modify(|first| *first = time.min(*first)).or_insert(time);
        }
    }
    attempts.retain_mut(|(submission, origin)| {
        let key = key(submission, origin);
        submission.submitted = submission.submitted.map(|own| earliest.get(&key).map_or(own, |first| own.min(*first)));
        origin.is_own || seen.insert(key)
    });
}

fn note_shared_id(attempts: &mut [(Submission, Origin)]) {
    let others = attempts.iter().filter(|(_, origin)| origin.is_own).count().saturating_sub(1);
    for (submission, _) in attempts.iter_mut().filter(|(_, origin)| origin.by_claim && others > 0) {
        // Don't name the other submissions in this note, because it also appears in the student's report.
        let what = format!(
            "this submission might not be from `{}`: only its sheet names that student, and {others} other submission(s) use the same id",
            submission.student.id
        );
        submission.notes.push(Diagnostic::new(&submission.name, 1, what, "a unique id for each student"));
    }
}

/// Numbers one student's submissions and marks the ones to grade.
fn number_attempts<'a>(assignment: &Assignment, attempts: impl Iterator<Item = &'a mut Submission>) {
    let mut readable: Vec<&mut Submission> = attempts.filter(|attempt| attempt.sheet.is_some()).collect();
    for (at, submission) in readable.iter_mut().enumerate() {
        submission.attempt = u32::try_from(at + 1).unwrap_or(u32::MAX);
        let late = assignment.lateness_of(&submission.student.id, submission.submitted);
        let max_attempts = assignment.attempts.unwrap_or(u32::MAX);
        submission.counts = submission.attempt <= max_attempts && !late.as_ref().is_some_and(|late| late.closed);
        let what = match late {
            _ if submission.counts => continue,
            Some(late) if late.closed => format!("submitted {} late, after submissions had closed", late.shown()),
            _ => format!("this is attempt {}, but the assignment allows only {max_attempts}", submission.attempt),
        };
        submission.notes.push(Diagnostic::new(&submission.name, 1, what, NOT_GRADED));
    }
    if assignment.keep == Keep::Last {
        let last = readable.iter().rposition(|submission| submission.counts);
        for (at, submission) in readable.iter_mut().enumerate() {
            submission.counts &= Some(at) == last;
        }
    }
}

const NOT_GRADED: &str = "a submission within the deadline and the attempt limit; this submission is not graded";

/// Updates a file's record with the outcome of one of its attempts.
fn account_for(submission: &Submission, record: &mut FileRecord) {
    if record.status != FileStatus::NotCounted {
        return;
    }
    let reason = match (&submission.sheet, submission.notes.last()) {
        _ if submission.counts => {
            record.status = FileStatus::Graded;
            return;
        }
        (None, _) => {
            record.status = FileStatus::Unreadable;
            submission.notes.first().map_or("", |note| &note.found)
        }
        (_, Some(note)) if note.expected == NOT_GRADED => &note.found,
        _ => "a later submission replaces it",
    };
    record.add_reason(&reason.replace(char::is_control, "?"));
}
