//! Finds answer sheets that are similar enough to need a teacher's review. This module can't tell copying from
//! permitted collaboration; it only reports overlap that is unlikely to be a coincidence.
//!
//! Correct answers are often short and identical, so a shared line or word is weighted by its rarity in the class. A
//! line or word that appears in an eighth of the sheets has a weight of three bits (log2 of 8), and text from the
//! assignment itself has no weight. Two sheets are reported when the total weight of their shared text is too high to
//! be chance, given the number of pairs in the class. Integer arithmetic keeps the result the same on every machine.

use core::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::assignment::{Assignment, Edition};
use crate::sheet::facts::Facts;
use crate::submission::{Intake, Submission};
use crate::text::cut;
use crate::{Files, limits};

/// A pair of suspiciously similar sheets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alike {
    /// The ids of the two students who submitted the sheets.
    pub students: [String; 2],
    /// The percentage of the shorter sheet's content that also appears in the other sheet. Rare text counts for more
    /// than common text.
    pub percent: u32,
    /// Up to five of the rarest shared lines.
    pub lines: Vec<String>,
}

/// Answers that have the same words. That alone shows nothing: an exercise may have only one natural solution.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Match {
    /// The id of the exercise or the written question.
    pub exercise: String,
    /// The students' ids.
    pub students: Vec<String>,
    /// Whether the answers contain the book's solution. Otherwise, they are written answers that equal each other.
    pub with_book: bool,
}

/// Shorter written answers are often the same by chance.
const MIN_WRITTEN_WORDS: usize = 5;
/// The minimum number of sheets needed to estimate how rare a line or word is.
const MIN_SHEETS: usize = 5;
/// The minimum overlap for reporting two sheets as similar, in bits. The rarity weights of their shared lines and words
/// must add up to this value plus log2(number of sheet pairs in the class).
const MIN_EXTRA_BITS: u32 = 18;
/// Two sheets are only reported if at least this percentage of the shorter sheet also appears in the other.
const MIN_PERCENT: u32 = 33;
/// How much of a submission's attachments is worth comparing. Stack files and scripts are far smaller, and comparing a text takes
/// about twenty times its size in memory.
const MAX_ATTACHMENT_BYTES: usize = 32 << 10;
/// How many of a submission's lines and words are compared. Ordinary homework has a few hundred.
const MAX_FEATURES: usize = 5000;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Word,
    Line,
}

/// A line or word of a submission.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Feature<'a> {
    kind: Kind,
    /// The id of the exercise, or `""` in attached files.
    exercise: &'a str,
    text: String,
}

/// A feature, and how rare it is in the class.
struct Weighted<'a> {
    feature: &'a Feature<'a>,
    /// Its rarity, in units of 1/4 bit.
    weight: u32,
    /// The number of sheets that contain it.
    sheets: u64,
}

/// The lines and words (features) of one student's submission.
struct StudentFeatures<'a> {
    student: &'a str,
    /// The sorted indexes of this student's lines and words that have a nonzero weight and also appear in other sheets.
    shared: Vec<usize>,
    /// The sum of the rarity weights of the student's lines.
    weight: u32,
}

/// Compares the students' latest submissions pairwise, and returns the most similar pairs first. `edition` can be any
/// student's version of the assignment.
pub fn alike(assignment: &Assignment, edition: &Edition, submissions: &[Submission]) -> Vec<Alike> {
    among(assignment, edition, submissions.iter().collect())
}

/// Returns the attachments that a student may have typed, and that are therefore worth comparing: the smallest text files, up to
/// 32 KiB in all.
pub fn typed_attachments(files: &Files) -> Files {
    let mut texts: Vec<_> = files.iter().filter(|(_, content)| core::str::from_utf8(content).is_ok()).collect();
    texts.sort_by_key(|(_, content)| content.len());

    let mut typed = Files::new();
    let mut total_bytes = 0;
    for (path, content) in texts {
        total_bytes += content.len();
        if total_bytes <= MAX_ATTACHMENT_BYTES {
            typed.raw(path, content);
        }
    }
    typed
}

/// Like [`alike`], but leaves out the members of a group after the first, because they are meant to hand in the same work.
pub(crate) fn in_class(assignment: &Assignment, edition: &Edition, intake: &Intake) -> Vec<Alike> {
    among(assignment, edition, independent(intake).map(|at| &intake.submissions[at]).collect())
}

/// Returns the positions of the submissions, without the copies that a group's other members have.
fn independent(intake: &Intake) -> impl Iterator<Item = usize> {
    let mut first_of_group = BTreeMap::new();
    (0..intake.submissions.len()).filter(move |at| {
        let origin = &intake.origins[*at];
        let student = &intake.submissions[*at].student.id;
        let group = BTreeSet::from_iter(&intake.files[origin.file].students);
        origin.is_own && (group.len() < 2 || *first_of_group.entry(group).or_insert(student) == student)
    })
}

/// Finds the answers that contain the book's solution, and the written answers that equal each other.
pub(crate) fn matches(assignment: &Assignment, edition: &Edition, intake: &Intake) -> Vec<Match> {
    let counted = Vec::from_iter(independent(intake).filter(|at| intake.submissions[*at].counts));
    let found = |exercise: &str, students: BTreeSet<&String>, with_book| Match {
        exercise: exercise.to_owned(),
        students: students.into_iter().cloned().collect(),
        with_book,
    };

    let mut all = Vec::new();
    for exercise in edition.exercises.iter().filter(|exercise| exercise.of_book) {
        let solution = Vec::from_iter(exercise.step().solution.iter().map(|command| words(&command.line)));
        let has_solution = |submission: &&Submission| {
            let typed = submission.sheet.as_ref().and_then(|sheet| sheet.answers.get(&exercise.id));
            let has = |wanted: &Vec<&str>| typed.into_iter().flatten().any(|command| words(&command.line) == *wanted);
            !solution.is_empty() && solution.iter().all(has)
        };
        let submissions = counted.iter().map(|at| &intake.submissions[*at]);
        let students = BTreeSet::from_iter(submissions.filter(has_solution).map(|submission| &submission.student.id));
        all.extend((!students.is_empty()).then(|| found(&exercise.id, students, true)));
    }

    for question in &assignment.questions {
        let mut by_words: BTreeMap<Vec<String>, BTreeSet<&String>> = BTreeMap::new();
        for at in &counted {
            let words = intake.origins[*at].prose.answers.get(&question.id).map(|text| crate::text::words(text));
            if let Some(words) = words.filter(|words| words.len() >= MIN_WRITTEN_WORDS) {
                by_words.entry(words).or_default().insert(&intake.submissions[*at].student.id);
            }
        }
        all.extend(by_words.into_values().filter(|same| same.len() > 1).map(|same| found(&question.id, same, false)));
    }
    all
}

fn among(assignment: &Assignment, edition: &Edition, submissions: Vec<&Submission>) -> Vec<Alike> {
    let mut last: BTreeMap<&str, &Submission> = BTreeMap::new();
    for submission in submissions.into_iter().filter(|submission| submission.sheet.is_some()) {
        last.insert(&submission.student.id, submission);
    }
    let mut copies = copied_recordings(&last);
    if last.len() < MIN_SHEETS {
        return copies;
    }

    let drawn = last.keys().filter_map(|id| assignment.drawn_edition(id));
    let known = BTreeSet::from_iter(drawn.flat_map(|own| known(&own)).chain(known(edition)));
    let mut sheets = Vec::new();
    for (id, submission) in last {
        let mut distinctive = features(assignment, submission);
        distinctive.retain(|feature| !known.contains(&feature.text));
        sheets.push((id, BTreeSet::from_iter(distinctive)));
    }

    let all = weighted_features(&sheets);
    let students: Vec<_> = sheets.iter().map(|(id, features)| StudentFeatures::new(id, features, &all)).collect();

    let mut found = similar_pairs(&students, &all);
    found.sort_by(|a, b| b.weight.cmp(&a.weight).then_with(|| a.alike.students.cmp(&b.alike.students)));
    found.retain(|overlap| copies.iter().all(|copy| copy.students != overlap.alike.students));
    copies.extend(found.into_iter().map(|overlap| overlap.alike));
    copies.truncate(limits::ALIKE);
    copies
}

/// Finds the sheets in which an answer has the same random IDs and pauses. No two labs record those, however short the answer.
fn copied_recordings(sheets: &BTreeMap<&str, &Submission>) -> Vec<Alike> {
    let mut first_with = BTreeMap::new();
    let mut pairs = BTreeMap::new();
    for (student, submission) in sheets {
        for commands in submission.sheet.iter().flat_map(|sheet| sheet.answers.values()) {
            let Some(accidents) = accidents(commands) else { continue };
            let first = *first_with.entry(accidents).or_insert(*student);
            if first != *student {
                let lines = commands.iter().take(5).map(|command| cut(&command.line, 200));
                pairs.insert([first, student].map(str::to_owned), lines.collect());
            }
        }
    }
    pairs.into_iter().take(limits::ALIKE).map(|(students, lines)| Alike { students, percent: 100, lines }).collect()
}

/// Returns the random IDs and the pauses of a recorded answer, if they are too many to agree by chance.
fn accidents(commands: &[lab::Command]) -> Option<(Vec<String>, Vec<u64>)> {
    const MIN_BITS: usize = 24;

    let mut ids = Vec::new();
    let mut pauses = Vec::new();
    for facts in commands.iter().map(Facts::of) {
        pauses.extend(Some(facts.pause.as_secs()).filter(|seconds| *seconds > 2));
        // Images and addresses are the same in every lab.
        let named =
            facts.meanings.iter().filter(|(_, meaning)| meaning.as_ref().is_some_and(|text| !text.contains("image")));
        let ends = named.filter_map(|(word, _)| word.rsplit(|c: char| !c.is_ascii_alphanumeric()).next());
        ids.extend(ends.filter(|id| id.len() >= 4 && id.contains(char::is_alphabetic)).map(str::to_owned));
    }

    let bits = 4 * BTreeSet::from_iter(&ids).iter().map(|id| id.len()).sum::<usize>() + 3 * pauses.len();
    (bits >= MIN_BITS).then_some((ids, pauses))
}

impl<'a> StudentFeatures<'a> {
    fn new(student: &'a str, features: &BTreeSet<Feature<'_>>, all: &[Weighted<'_>]) -> Self {
        let mut shared = Vec::new();
        let mut weight = 0;
        for feature in features {
            let Ok(at) = all.binary_search_by(|other| other.feature.cmp(feature)) else { continue };
            if feature.kind == Kind::Line {
                weight += all[at].weight;
            }
            if all[at].weight > 0 && all[at].sheets > 1 {
                shared.push(at);
            }
        }
        Self { student, shared, weight }
    }
}

/// Two similar sheets, with the total weight of their shared text.
struct Overlap {
    weight: u32,
    alike: Alike,
}

/// Finds the pairs whose overlap is too large to be chance.
///
/// Comparing all pairs would take quadratic time. A pair that reaches the threshold must share one of each sheet's
/// rarest features, because the others don't add up to it.
fn similar_pairs(students: &[StudentFeatures<'_>], features: &[Weighted<'_>]) -> Vec<Overlap> {
    let pair_count = (students.len() * (students.len() - 1) / 2) as u64;
    // Weights are in quarter bits. More pairs make a chance match more likely, so the threshold grows with them.
    let threshold = MIN_EXTRA_BITS * 4 + quarter_bits(pair_count, 1);

    let mut found = Vec::new();
    // For each feature, the students so far who have it among their rarest features.
    let mut earlier_with: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for (student_index, student) in students.iter().enumerate() {
        let mut commonest_first = student.shared.clone();
        commonest_first.sort_by_key(|feature| Reverse((features[*feature].sheets, *feature)));

        // Skip the commonest features for as long as their total weight stays below the threshold. The rest are the
        // rarest, and each earlier student who shares one of them is a candidate.
        let mut candidates = BTreeSet::<usize>::new();
        let mut weight_so_far = 0;
        for feature in commonest_first {
            weight_so_far += features[feature].weight;
            let is_among_rarest = weight_so_far >= threshold;
            if is_among_rarest {
                let earlier = earlier_with.entry(feature).or_default();
                candidates.extend(earlier.iter().copied());
                earlier.push(student_index);
            }
        }

        found
            .extend(candidates.into_iter().filter_map(|other| overlap(&students[other], student, features, threshold)));
    }
    found
}

/// Compares two sheets. Returns `None` if they share too little to be reported.
fn overlap(
    first: &StudentFeatures<'_>,
    second: &StudentFeatures<'_>,
    all: &[Weighted<'_>],
    threshold: u32,
) -> Option<Overlap> {
    let shared: Vec<_> = common(&first.shared, &second.shared).map(|at| &all[at]).collect();
    if shared.iter().map(|one| one.weight).sum::<u32>() < threshold {
        return None;
    }

    // Don't count a word again if it's part of a shared line.
    let (mut lines, mut words): (Vec<_>, Vec<_>) = shared.into_iter().partition(|one| one.feature.kind == Kind::Line);
    let in_shared_lines: BTreeSet<&str> = lines.iter().flat_map(|line| line.feature.text.split(' ')).collect();
    words.retain(|word| !in_shared_lines.contains(word.feature.text.as_str()));

    let weight: u32 = lines.iter().chain(&words).map(|one| one.weight).sum();
    let shorter_sheet = first.weight.min(second.weight).max(1);
    let percent = (weight * 100 / shorter_sheet).min(100);
    if weight < threshold || percent < MIN_PERCENT {
        return None;
    }

    lines.sort_by_key(|line| Reverse(line.weight));
    let lines = lines.into_iter().take(5).map(|line| cut(&line.feature.text, 200)).collect();
    let students = [first.student.to_owned(), second.student.to_owned()];
    Some(Overlap { weight, alike: Alike { students, percent, lines } })
}

/// Returns the features of all sheets in sorted order, each with its weight.
fn weighted_features<'a>(sheets: &'a [(&str, BTreeSet<Feature<'a>>)]) -> Vec<Weighted<'a>> {
    // Count the sheets that contain each feature, and those that answer each exercise.
    let mut sheet_counts: BTreeMap<&Feature<'_>, u64> = BTreeMap::new();
    let mut answering: BTreeMap<&str, u64> = BTreeMap::new();
    for (_, features) in sheets {
        for feature in features {
            *sheet_counts.entry(feature).or_default() += 1;
        }
        let exercises: BTreeSet<&str> = features.iter().map(|feature| feature.exercise).collect();
        for exercise in exercises {
            *answering.entry(exercise).or_default() += 1;
        }
    }

    let mut weighted = Vec::with_capacity(sheet_counts.len());
    for (feature, count) in sheet_counts {
        let total = answering.get(feature.exercise).copied().unwrap_or(1);
        // Give no weight to a line or word that more than a quarter of the class wrote: it's just a common approach.
        let is_common = count > 2 && count > total / 4;
        let weight = if is_common { 0 } else { quarter_bits(total, count) };
        weighted.push(Weighted { feature, weight, sheets: count });
    }
    weighted
}

/// Returns the intersection of two sorted lists.
fn common<'a>(first: &'a [usize], second: &'a [usize]) -> impl Iterator<Item = usize> + 'a {
    let mut rest = second;
    first.iter().copied().filter(move |index| {
        while let Some((_, more)) = rest.split_first().filter(|(next, _)| *next < index) {
            rest = more;
        }
        rest.first() == Some(index)
    })
}

/// Returns `log2(total / count)` in units of 1/4 bit, rounded down.
fn quarter_bits(total: u64, count: u64) -> u32 {
    let total = u128::from(total.min(1 << 31));
    let count = u128::from(count.max(1));
    (total.pow(4) / count.pow(4)).checked_ilog2().unwrap_or(0)
}

/// Returns the lines and words of a submission. Values that differ from student to student are replaced by their
/// placeholders, for example a port number by `@port@`.
fn features<'a>(assignment: &Assignment, submission: &'a Submission) -> Vec<Feature<'a>> {
    let values = assignment.values(&submission.student.id);
    // Don't turn short values such as `3` back into placeholders, because such text also occurs by coincidence.
    let placeholders: Vec<(String, &String)> =
        values.iter().filter(|(_, value)| value.len() > 2).map(|(name, value)| (format!("@{name}@"), value)).collect();

    let mut features = Vec::new();
    for (exercise, text) in texts_by_exercise(submission) {
        let mut generic = text.to_owned();
        for (placeholder, value) in &placeholders {
            generic = generic.replace(value.as_str(), placeholder);
        }

        for line in generic.lines() {
            let words = words(line);
            features.push(Feature { kind: Kind::Line, exercise, text: words.join(" ") });
            for word in words.into_iter().take(MAX_FEATURES - features.len()) {
                features.push(Feature { kind: Kind::Word, exercise, text: word.into() });
            }
            if features.len() == MAX_FEATURES {
                return features;
            }
        }
    }
    features
}

/// Pairs each command and text file with the id of its exercise. Files belong to none, so their id is empty.
fn texts_by_exercise(submission: &Submission) -> Vec<(&str, &str)> {
    let mut texts = Vec::new();
    for (exercise, commands) in submission.sheet.iter().flat_map(|sheet| &sheet.answers) {
        texts.extend(commands.iter().map(|command| (exercise.as_str(), command.line.as_str())));
    }
    for (_, content) in submission.files.iter() {
        if let Ok(text) = core::str::from_utf8(content) {
            texts.push(("", text));
        }
    }
    texts
}

/// Returns the lines and words of the assignment's own instructions, solutions, hints and demos.
fn known(edition: &Edition) -> BTreeSet<String> {
    let mut known = BTreeSet::from([String::new()]);
    for exercise in &edition.exercises {
        for step in &exercise.lab.steps {
            let commands = step.commands.iter().chain(&step.solution).map(|command| command.line.as_str());
            let prose = step.hints.iter().chain([&step.task]).map(String::as_str);
            for line in commands.chain(prose).flat_map(str::lines) {
                let words = words(line);
                known.insert(words.join(" "));
                known.extend(words.into_iter().map(str::to_owned));
            }
        }
    }
    known
}

fn words(line: &str) -> Vec<&str> {
    line.split(|c: char| c.is_whitespace() || "\"'`=,;".contains(c)).filter(|word| !word.is_empty()).collect()
}
