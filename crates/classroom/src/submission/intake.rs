//! Matches submissions to students, shares them within groups, and numbers each student's attempts.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

use jiff::Timestamp;
use lab::Diagnostic;
use serde::{Deserialize, Serialize};

use super::owners::{Naming, Owners};
use super::parse::{Parsed, RawSubmission, Submission, Unexplained, parse};
use crate::assignment::sheet::Slips;
use crate::assignment::sheet::prose::Prose;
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
    /// What the student typed into the course system's form.
    pub comment: String,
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
            comment: String::new(),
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

    /// Records that the work of `id` belongs to nobody in the roster, or to one of several `candidates`.
    fn mark_unmatched(&mut self, id: &str, candidates: &[usize], roster: &Roster) {
        if candidates.is_empty() {
            self.status = FileStatus::Unmatched;
            self.reason = format!("`{}` is not in the roster", shown(id));
        } else {
            self.status = FileStatus::Ambiguous;
            self.reason = "its name doesn't identify one student, and the sheet doesn't settle it".into();
        }
        self.students = candidates.iter().map(|at| roster.students[*at].id.clone()).collect();
        self.needs_attention = true;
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
    pub(crate) slips: Slips,
    pub(crate) prose: Prose,
    pub(crate) attachments: String,
    pub(crate) unexplained: Option<Unexplained>,
    pub(crate) digest: String,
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
    /// Whether grading is anonymous, so that remarks must not name partners.
    pub hides_names: bool,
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
        let path = raw.name.clone();
        let named = directory.identify(&raw.name);
        Upload::new(raw, path, named)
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
        let keep = |_: &mut Submission| Ok::<(), Infallible>(());
        let Ok(intake) = Self::read_with(assignment, edition, directory, uploads, times, keep_strays, keep);
        intake
    }

    /// Like [`read`](Self::read), but passes each upload to `on_parsed` before it has a student, in the order of
    /// [`files`](Self::files). The caller can then move its attachments out of memory. With `keep_strays`, a file becomes
    /// an attempt even if it has neither answers nor a student.
    ///
    /// # Errors
    /// Stops at the first error from `on_parsed`.
    pub fn read_with<E>(
        assignment: &Assignment,
        edition: &Edition,
        directory: &Directory,
        uploads: impl IntoIterator<Item = Upload>,
        times: &BTreeMap<usize, Timestamp>,
        keep_strays: bool,
        mut on_parsed: impl FnMut(&mut Submission) -> Result<(), E>,
    ) -> Result<Self, E> {
        let mut files: Vec<FileRecord> = Vec::new();
        let mut attempts: Vec<(Submission, Origin)> = Vec::new();
        for upload in uploads {
            let Upload { raw, path, named, is_assigned, is_doubtful, is_contested, unknown, received, comment } =
                upload;
            let mut parsed = parse(assignment, edition, raw);
            parsed.prose.add_comment(&comment);
            on_parsed(&mut parsed.submission)?;

            let naming = Naming { named, is_assigned, is_doubtful, is_contested, unknown };
            let mut owners = Owners::of(assignment, directory, &parsed, naming);
            if keep_strays {
                owners.is_doubtful = false;
            }

            let listed_time = owners.authors.iter().filter_map(|at| times.get(at).copied()).max();
            parsed.submission.submitted = parsed.submission.submitted.or(listed_time).or(received);

            // The file stays ignored, unless `share` turns it into attempts and rewrites its record.
            let mut record = FileRecord::ignored(&path, "it contains no answers, and its name is no student's");
            let has_student = !owners.authors.is_empty() || !owners.candidates.is_empty();
            if keep_strays || parsed.is_work || has_student || Label::parse(&parsed.submission.name).is_some() {
                attempts.extend(share(directory, parsed, owners, files.len(), &mut record, keep_strays));
            }
            files.push(record);
        }

        Ok(Self::from_attempts(assignment, directory, attempts, files))
    }

    /// Drops the doubtful, blank and duplicate attempts, and decides which of the others count.
    fn from_attempts(
        assignment: &Assignment,
        directory: &Directory,
        mut attempts: Vec<(Submission, Origin)>,
        mut files: Vec<FileRecord>,
    ) -> Self {
        // From here on, the order of the uploads can't matter.
        attempts.sort_by(|(_, one), (_, other)| files[one.file].path.cmp(&files[other.file].path));
        drop_doubtful(&mut attempts, &mut files);
        if directory.is_anonymous {
            report_shared_variants(&attempts, &mut files);
        }
        drop_unconfirmed(&mut attempts, &mut files);
        drop_blank(&mut attempts, &mut files);
        merge_copies(&mut attempts);

        sort_by_student(&mut attempts, directory.roster());
        settle_attempts(assignment, &mut attempts, &mut files);

        let (submissions, origins) = attempts.into_iter().unzip();
        Self { submissions, origins, files, hides_names: false }
    }
}

/// Sorts the attempts in roster order, and each student's by time and name.
fn sort_by_student(attempts: &mut [(Submission, Origin)], roster: &Roster) {
    let ranks: BTreeMap<&str, usize> = roster.students.iter().map(|student| student.id.as_str()).zip(0..).collect();
    attempts.sort_by_cached_key(|(one, _)| {
        let rank = ranks.get(one.student.id.as_str()).copied().unwrap_or(usize::MAX);
        (rank, one.student.id.clone(), one.submitted, natural(&one.name))
    });
}

/// Decides which of the sorted attempts count, and records the outcome for each file.
fn settle_attempts(assignment: &Assignment, attempts: &mut [(Submission, Origin)], files: &mut [FileRecord]) {
    let assignment_digest = assignment.fingerprint();
    for of_student in attempts.chunk_by_mut(|(one, _), (other, _)| one.student.id == other.student.id) {
        note_shared_id(of_student);
        number_attempts(assignment, of_student.iter_mut().map(|(submission, _)| submission));
        for (submission, origin) in of_student {
            submission.fingerprint =
                digest::hex(&[&assignment_digest, &submission.student.id, &origin.digest].map(String::as_bytes));
            account_for(submission, &mut files[origin.file]);
        }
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
    let Parsed { mut submission, claim, stamp, slips, prose, attachments, unexplained, digest, .. } = parsed;
    submission.notes.extend(owners.note.clone());
    limit_notes(&mut submission);

    record.status = FileStatus::NotCounted;
    record.needs_attention = !owners.problems.is_empty();
    record.may_be_shared = owners.may_be_shared;
    record.reason.clear();
    owners.problems.iter().chain(&owners.remarks).for_each(|reason| record.add_reason(reason));

    let by_claim = owners.by_claim && claim.is_some();
    let origin = Origin {
        file,
        variant: String::new(),
        is_own: true,
        stamp,
        slips,
        prose,
        attachments,
        unexplained,
        digest,
        by_claim,
        is_doubtful: owners.is_doubtful,
        named_by: None,
    };
    if !owners.authors.is_empty() {
        return share_with_group(directory, &submission, &owners, &origin, record);
    }

    // Work without a known author is graded under an id of its own.
    let id = stand_in_id(directory, &submission.name, claim.as_deref());
    if directory.roster().students.is_empty() {
        record.students = vec![id.clone()];
    } else {
        record.mark_unmatched(&id, &owners.candidates, directory.roster());
        let expected = "an id from the roster; correct the id in the sheet, or add the student to the roster";
        submission.notes.push(Diagnostic::new(&submission.name, 1, &record.reason, expected));
        if submission.sheet.is_none() && !keep_strays {
            return Vec::new();
        }
    }
    submission.student = Student::unknown(&id);
    vec![(submission, Origin { variant: id, ..origin })]
}

/// Copies a submission for its authors, their teammates and the partners on its sheet. It must have an author.
fn share_with_group(
    directory: &Directory,
    submission: &Submission,
    owners: &Owners,
    origin: &Origin,
    record: &mut FileRecord,
) -> Vec<(Submission, Origin)> {
    let students = &directory.roster().students;
    let author = owners.authors[0];
    let team: BTreeSet<usize> = owners.authors.iter().flat_map(|author| directory.teammates(*author)).collect();
    let first_named = &students[owners.first.unwrap_or(author)];
    let variant = owners.variant.as_ref().unwrap_or(&first_named.id);

    let mut attempts = Vec::new();
    for &member in team.iter().chain(&owners.partners) {
        let origin = Origin {
            variant: variant.clone(),
            is_own: owners.authors.contains(&member),
            by_claim: origin.by_claim && member == author,
            named_by: (!team.contains(&member)).then(|| students[author].id.clone()),
            ..origin.clone()
        };
        record.students.push(students[member].id.clone());
        attempts.push((Submission { student: students[member].clone(), ..submission.clone() }, origin));
    }
    attempts
}

/// Replaces the notes beyond [`limits::NOTES`] with their number.
fn limit_notes(submission: &mut Submission) {
    if submission.notes.len() > limits::NOTES {
        let what = format!("{} more problems", submission.notes.len() - limits::NOTES);
        submission.notes.truncate(limits::NOTES);
        submission.notes.push(Diagnostic::new(
            &submission.name,
            1,
            what,
            "the problems above to be fixed first; the rest are then shown",
        ));
    }
}

/// Returns an id for a student who isn't in the roster, from the sheet's `Student` line or else the submission's name.
fn stand_in_id(directory: &Directory, name: &str, claim: Option<&str>) -> String {
    let stem = match Label::parse(name) {
        Some(label) => label.stem,
        None => crate::stem(name).to_owned(),
    };
    let id = text::cut(claim.unwrap_or(&stem), limits::NAME_CHARS).replace(char::is_control, "?");

    // The unknown student must not be taken for one in the roster.
    if directory.find(&id).one().is_some() { format!("{id} ({})", shown(name)) } else { id }
}

/// Leaves it to the teacher whether work that anyone could have signed competes with a student's own upload.
fn drop_doubtful(attempts: &mut Vec<(Submission, Origin)>, files: &mut [FileRecord]) {
    let certain =
        attempts.iter().filter(|(one, origin)| origin.is_own && !origin.is_doubtful && has_answers(one, origin));
    let has_own: BTreeSet<String> = certain.map(|(one, _)| one.student.id.clone()).collect();

    let mut dropped = BTreeSet::new();
    for (submission, origin) in attempts.iter() {
        let id = &submission.student.id;
        if origin.is_doubtful && origin.is_own && has_answers(submission, origin) && has_own.contains(id) {
            let record = &mut files[origin.file];
            record.status = FileStatus::Ambiguous;
            record.needs_attention = true;
            record.add_reason(&format!("it might not be from `{id}`, who has another upload under their own name"));
            dropped.insert(origin.file);
        }
    }
    attempts.retain(|(_, origin)| !dropped.contains(&origin.file));
}

fn has_commands(submission: &Submission) -> bool {
    submission.sheet.as_ref().is_some_and(|sheet| !sheet.is_blank())
}

fn has_answers(submission: &Submission, origin: &Origin) -> bool {
    has_commands(submission) || (submission.sheet.is_some() && origin.prose.has_answers())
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
    let is_blank =
        |submission: &Submission, origin: &Origin| submission.sheet.is_some() && !has_answers(submission, origin);
    let students_with = |is_wanted: &dyn Fn(&Submission, &Origin) -> bool| {
        let found = attempts.iter().filter(|(submission, origin)| is_wanted(submission, origin));
        BTreeSet::from_iter(found.map(|(submission, _)| submission.student.id.clone()))
    };
    let has_work = students_with(&|submission, origin| !is_blank(submission, origin));
    let has_typed = students_with(&|submission, _| has_commands(submission));

    attempts.retain(|(submission, origin)| {
        let id = &submission.student.id;
        let file = &mut files[origin.file];
        let is_dropped = is_blank(submission, origin) && has_work.contains(id);
        if is_dropped {
            file.add_reason(&format!("the sheet is blank, and `{id}` has other work"));
        } else if has_typed.contains(id) && submission.sheet.is_some() && !has_commands(submission) {
            // Only one attempt counts, but the student may have meant the two to add up. The marker sees this with the answer.
            file.add_reason(&format!("it has only written answers, and `{id}`'s commands are in another attempt"));
        }
        !is_dropped
    });
}

/// Drops the attempt that a student gets from being named on a classmate's sheet, if the student has work of their own
/// and doesn't name that classmate in return. Otherwise, anyone could replace their work or use up their attempts.
fn drop_unconfirmed(attempts: &mut Vec<(Submission, Origin)>, files: &mut [FileRecord]) {
    let mut students_with_own_work = BTreeSet::new();
    let mut author_partner_pairs = BTreeSet::new();
    for (submission, origin) in attempts.iter() {
        let id = &submission.student.id;
        if origin.is_own && has_answers(submission, origin) {
            students_with_own_work.insert(id.clone());
        }
        if let Some(author) = &origin.named_by {
            author_partner_pairs.insert((author.clone(), id.clone()));
        }
    }

    let (dropped, kept): (Vec<_>, Vec<_>) = std::mem::take(attempts).into_iter().partition(|(submission, origin)| {
        let id = &submission.student.id;
        let Some(author) = &origin.named_by else { return false };
        let is_mutual = author_partner_pairs.contains(&(id.clone(), author.clone()));
        !is_mutual && students_with_own_work.contains(id)
    });
    *attempts = kept;

    record_dropped_partners(dropped, attempts, files);
}

/// Removes the `dropped` partners from their files' records.
///
/// A file that answers a dropped partner's variant is graded for its author's variant instead. Otherwise, naming a
/// classmate first would make a copy of their answers correct.
fn record_dropped_partners(
    dropped: Vec<(Submission, Origin)>,
    attempts: &mut [(Submission, Origin)],
    files: &mut [FileRecord],
) {
    let mut new_variant_by_file = BTreeMap::new();
    for (submission, origin) in dropped {
        let id = &submission.student.id;
        let record = &mut files[origin.file];
        record.students.retain(|student| student != id);
        record.add_reason(&format!("it also names `{id}`, who handed in work of their own"));
        if origin.variant == *id
            && let Some(author) = &origin.named_by
        {
            new_variant_by_file.insert(origin.file, author.clone());
        }
    }

    for (_, origin) in attempts {
        if let Some(variant) = new_variant_by_file.get(&origin.file) {
            origin.variant.clone_from(variant);
        }
    }
}

/// Counts work that several members of a group handed in only once for each, with the time of the earliest copy.
fn merge_copies(attempts: &mut Vec<(Submission, Origin)>) {
    let key = |submission: &Submission, origin: &Origin| (submission.student.id.clone(), origin.digest.clone());
    let mut seen = BTreeSet::new();
    let mut earliest = BTreeMap::new();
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
        let refusal = why_refused(assignment, submission);
        submission.counts = refusal.is_none();
        if let Some(why) = refusal {
            submission.notes.push(Diagnostic::new(&submission.name, 1, why, NOT_GRADED));
        }
    }

    if assignment.keep == Keep::Last {
        let accepted_newest_first = readable.into_iter().rev().filter(|submission| submission.counts);
        for superseded in accepted_newest_first.skip(1) {
            superseded.counts = false;
        }
    }
}

/// Says why a numbered attempt isn't accepted, if it came too late or exceeds the limit.
fn why_refused(assignment: &Assignment, submission: &Submission) -> Option<String> {
    if let Some(late) = assignment.lateness_of(&submission.student.id, submission.submitted)
        && late.closed
    {
        return Some(format!("submitted {} late, after submissions had closed", late.shown()));
    }

    let max_attempts = assignment.attempts?;
    let attempt = submission.attempt;
    (attempt > max_attempts)
        .then(|| format!("this is attempt {attempt}, but the assignment allows only {max_attempts}"))
}

const NOT_GRADED: &str = "a submission within the deadline and the attempt limit; this submission is not graded";

/// Updates a file's record with the outcome of one of its attempts.
fn account_for(submission: &Submission, record: &mut FileRecord) {
    if record.status != FileStatus::NotCounted {
        return;
    }
    if submission.counts {
        record.status = FileStatus::Graded;
        return;
    }

    let reason = match (&submission.sheet, submission.notes.last()) {
        (None, _) => {
            record.status = FileStatus::Unreadable;
            submission.notes.first().map_or("", |note| &note.found)
        }
        (_, Some(note)) if note.expected == NOT_GRADED => &note.found,
        _ => "another submission counts instead",
    };
    record.add_reason(&reason.replace(char::is_control, "?"));
}
