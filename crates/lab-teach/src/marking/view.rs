//! What a teacher is shown of the marks. Every text is plain, except for a task, which is Markdown.

use std::collections::{BTreeMap, BTreeSet};

use classroom::grade::{End, ExerciseGrade, Grade};
use classroom::marking::Ruling;
use classroom::report::{Matter, Subject, Topic};
use classroom::sheet::Typed;
use classroom::sheet::prose::MAX_CHARS;
use classroom::submission::is_sheet;
use classroom::{Files, Points};
use lab::Status;
use lab::report::CheckReport;
use serde::Serialize;

use super::Marker;
use crate::grader::download::StoredUpload;

/// The page has a key for each reusable mark.
const MAX_PRESETS: usize = 9;

/// An entry of the queue.
#[derive(Serialize)]
pub struct Entry {
    /// The item's name.
    pub item: String,
    /// Its kind.
    pub topic: Topic,
    /// The student's name, or the file's path.
    pub who: String,
    /// Why it needs a person.
    pub why: String,
}

/// An answer, a student or a file, with everything that is needed to decide about it.
#[derive(Default, Serialize)]
pub struct Item {
    /// Its name.
    pub item: String,
    /// A value that changes when its work or decisions do.
    pub state: String,
    /// `answer`, `written`, `student`, `file` or `setting`.
    pub kind: &'static str,
    /// The student's name, or the file's path.
    pub who: String,
    /// The exercise's title.
    pub title: String,
    /// Why it needs a person, if it does.
    pub why: Option<String>,
    /// Its points as things stand.
    pub points: Option<Points>,
    /// The maximum.
    pub most: Points,
    /// Whether it can be accepted.
    pub can_accept: bool,
    /// What accepting it does, as a clause.
    pub accepting: String,
    /// Whether the time at which it was handed in is in doubt.
    pub needs_date: bool,
    /// The other students for whom a decision about it counts.
    pub partners: Vec<String>,
    /// All that the submission has, including its sheet.
    pub handed_in: Vec<Attachment>,
    /// The task, in Markdown.
    pub task: String,
    /// What the student wrote or typed.
    pub answer: String,
    /// The replayed commands, each with its output.
    pub replay: Vec<(String, String)>,
    /// The checks.
    pub checks: Vec<CheckReport>,
    /// The nodes of the exercise's cluster, the default first. Empty if there is nothing to replay.
    pub nodes: Vec<String>,
    /// What the student wrote to the teacher.
    pub message: String,
    /// Remarks, and problems with the sheet.
    pub notes: Vec<String>,
    /// The rubric, and then the marks with comments that other answers got.
    pub presets: Vec<(Points, String)>,
    /// The name and state of each other answer that failed in the same way.
    pub alike: Vec<(String, String)>,
    /// The student's files.
    pub files: Vec<File>,
    /// How the mark came about, oldest first.
    pub history: Vec<Event>,
}

/// A file in the gradebook.
#[derive(Serialize)]
pub struct File {
    /// Its id.
    pub id: String,
    /// Its path in the download.
    pub path: String,
    /// That download.
    pub source: String,
    /// When it was added.
    pub added: String,
    /// What became of it.
    pub status: String,
}

/// A file in a submission.
#[derive(Serialize)]
pub struct Attachment {
    /// Its path there.
    pub path: String,
    /// Its size.
    pub bytes: usize,
    /// Whether it's an answer sheet.
    pub is_sheet: bool,
    /// Its start, if it's text.
    pub text: Option<String>,
}

impl Attachment {
    fn new((path, content): (&str, &[u8])) -> Self {
        let text = classroom::decode(path, content).ok().filter(|text| !text.contains('\0')).map(|text| {
            let rest = if text.chars().nth(MAX_CHARS).is_some() { "\n[The file goes on.]" } else { "" };
            format!("{text:.MAX_CHARS$}{rest}")
        });
        Self { path: path.to_owned(), bytes: content.len(), is_sheet: is_sheet(path, content), text }
    }
}

/// Something that happened to a mark.
#[derive(Serialize)]
pub struct Event {
    /// The time, in RFC 3339 format.
    pub time: String,
    /// What happened.
    pub text: String,
    /// The id of the decision, if it can be undone.
    pub undo: Option<String>,
}

pub(super) fn answer_in<'g>(grade: &'g Grade, subject: &Subject) -> Option<&'g ExerciseGrade> {
    let Subject::Answer(_, id) = subject else { return None };
    grade.exercises.iter().find(|exercise| exercise.id == *id)
}

/// Says what accepting does.
fn accepting(topic: Option<Topic>, has_work: bool) -> &'static str {
    match topic {
        Some(Topic::Message) => "marks the message as read",
        Some(Topic::Draft) => "counts the draft as handed in",
        Some(Topic::Status) => "goes by the time and the deadline that swarmlab has; work without a time is on time",
        Some(Topic::Missing) if !has_work => "counts the student as having handed in nothing",
        Some(Topic::Missing | Topic::Attempts) => "keeps the submission that is graded now",
        Some(Topic::Closed) => "lets the late rule stand",
        Some(Topic::Edition) => "grades the sheet by today's exercises and the student's own variant",
        Some(Topic::CourseGrade) => "replaces the course system's grade with swarmlab's at the next upload",
        _ => "uses the calculated points, and drops any that a person gave",
    }
}

impl Marker {
    /// Returns each student's name by id. Namesakes have their ids too.
    pub(super) fn names(&self) -> BTreeMap<&str, String> {
        let students = || self.results.class.grades.iter().map(|grade| &grade.student);
        let mut seen = BTreeSet::new();
        let shared = BTreeSet::from_iter(students().map(|student| student.shown()).filter(|name| !seen.insert(*name)));
        let name =
            |id: &str, name: &str| if shared.contains(name) { format!("{name} ({id})") } else { name.to_owned() };
        students().map(|student| (student.id.as_str(), name(&student.id, student.shown()))).collect()
    }

    /// Returns what needs a person. The answers to one exercise follow each other, and a group's is listed once.
    pub fn queue(&self) -> Vec<Entry> {
        let mut names = self.names();
        names.extend(
            self.evidence().arrivals.iter().zip(&self.results.files).map(|(one, file)| (&*one.id, file.path.clone())),
        );
        let reasons: BTreeMap<&Subject, &String> =
            self.results.matters().iter().map(|one| (&one.subject, &one.why)).collect();

        let mut matters: Vec<&Matter> = self.results.matters().iter().collect();
        matters
            .sort_by_key(|matter| (matter.topic, if let Subject::Answer(_, id) = &matter.subject { id } else { "" }));

        let mut queue = Vec::new();
        let mut listed = BTreeSet::new();
        for Matter { subject, topic, why, .. } in matters {
            if listed.contains(subject) {
                continue;
            }
            let mut copies = self.copies_of(subject);
            copies.retain(|copy| reasons.get(copy) == Some(&why));

            let item = subject.to_string();
            let name_of = |one: &Subject| names.get(one.student().unwrap_or(&item)).unwrap_or(&item).clone();
            let who = Vec::from_iter([subject].into_iter().chain(&copies).map(name_of)).join(", ");
            listed.extend(copies);
            queue.push(Entry { item, topic: *topic, who, why: why.clone() });
        }
        queue
    }

    /// Returns a student's total, or `open` or `excused`.
    pub fn total(&self, grade: &Grade) -> String {
        match self.results.final_points(grade) {
            _ if self.results.excused.contains(&grade.student.id) => "excused".to_owned(),
            Some(points) => points.to_string(),
            None => "open".to_owned(),
        }
    }

    /// Lists the files in the gradebook.
    pub fn files(&self) -> Vec<File> {
        (0..self.evidence().arrivals.len()).map(|at| self.file(at)).collect()
    }

    fn file(&self, at: usize) -> File {
        let arrival = &self.evidence().arrivals[at];
        let record = &self.results.files[at];
        File {
            id: arrival.id.clone(),
            path: record.path.clone(),
            source: arrival.source.clone(),
            added: classroom::due::sortable(arrival.time),
            status: record.describe(),
        }
    }

    pub(super) fn state_of(&self, subject: &Subject) -> String {
        self.evidence().state_of(&self.book.log, &self.results, subject)
    }

    /// Describes an item.
    pub fn item(&self, subject: &Subject) -> Item {
        let evidence = self.evidence();
        let mut item = Item {
            item: subject.to_string(),
            who: subject.to_string(),
            state: self.state_of(subject),
            kind: "setting",
            why: self.matter(subject).map(|matter| matter.why.clone()),
            ..Item::default()
        };

        let mut files = BTreeSet::new();
        if let Some(grade) = subject.student().and_then(|student| self.results.class.of(student)) {
            files.extend(evidence.submissions_of(&grade.student.id).iter().map(|at| evidence.intake.origins[*at].file));
            self.describe_student(&mut item, grade, subject);
        } else if let Some(at) = evidence.arrivals.iter().position(|arrival| arrival.id == item.item) {
            files.insert(at);
            item.kind = "file";
            item.who.clone_from(&self.results.files[at].path);
            item.answer = self.commands(evidence.intake.origins.iter().position(|origin| origin.file == at), None);
        }

        item.handed_in = self.handed_in(subject).iter().map(Attachment::new).collect();
        item.files = files.iter().map(|at| self.file(*at)).collect();
        item.history = self.history(subject, &files);
        item
    }

    /// Reads the submission that an item is about.
    pub(super) fn handed_in(&self, subject: &Subject) -> Files {
        let name = subject.to_string();
        let grade = subject.student().and_then(|student| self.results.class.of(student));
        let id = grade.map_or(Some(name.as_str()), |grade| self.graded_file(grade));
        let at = self.evidence().arrivals.iter().position(|arrival| Some(arrival.id.as_str()) == id);
        at.and_then(|at| self.examined.uploads.get(at)).map(StoredUpload::files).unwrap_or_default()
    }

    fn describe_student(&self, item: &mut Item, grade: &Grade, subject: &Subject) {
        let id = &grade.student.id;
        let index = self.evidence().graded(grade);
        let names = self.names();
        let topic = self.matter(subject).map(|matter| matter.topic);
        item.who.clone_from(&names[id.as_str()]);
        item.partners =
            self.evidence().sharers(&self.results, subject).iter().filter_map(|id| names.get(id).cloned()).collect();
        item.needs_date = matches!(topic, Some(Topic::Status | Topic::Closed)) && self.graded_file(grade).is_some();
        accepting(topic, index.is_some()).clone_into(&mut item.accepting);
        item.can_accept = self.why_unacceptable(subject).is_none();
        item.message = self.results.messages.get(id).cloned().unwrap_or_default();
        item.notes.extend(grade.notes.iter().map(|note| format!("{}:{}: {}", note.file, note.line, note.found)));

        let Some(answer) = answer_in(grade, subject) else {
            item.kind = "student";
            item.points = grade.points;
            item.most = grade.most;
            item.answer = self.commands(index, None);
            item.notes
                .extend(grade.late.iter().map(|late| format!("{} late, which costs {}%.", late.shown(), late.percent)));
            item.notes.extend(self.results.remarks_of(id).iter().cloned());
            return;
        };

        if index.is_some_and(|index| self.evidence().was_asked_differently(index, &answer.id)) {
            item.notes
                .push("The student's handout asked this differently, or not at all. The task here is today's.".into());
        }

        item.title.clone_from(&answer.title);
        item.points = answer.points;
        item.most = answer.most;
        item.presets = self.presets(&answer.id);
        item.alike = self.alike(subject).iter().map(|other| (other.to_string(), self.state_of(other))).collect();
        if let Some(question) = self.class.assignment.question(&answer.id) {
            item.kind = "written";
            item.points = answer.points.filter(|_| item.why.is_none());
            item.task.clone_from(&question.text);
            item.answer = index.map(|index| self.evidence().written(index, &answer.id).to_owned()).unwrap_or_default();
        } else {
            self.describe_answer(item, answer, index);
        }
    }

    fn describe_answer(&self, item: &mut Item, answer: &ExerciseGrade, index: Option<usize>) {
        item.kind = "answer";
        item.answer = self.commands(index, Some(&answer.id));
        item.checks = answer.checks.iter().map(|check| check.report.clone()).collect();
        for ran in &answer.commands {
            let end = match &ran.end {
                End::Exit(0) => String::new(),
                End::Exit(code) => format!("[exit code {code}]"),
                _ => "[stopped]".to_owned(),
            };
            let output = format!("{}\n{end}", ran.output.trim_end());
            item.replay.push((format!("{}$ {}", ran.node, ran.command), output.trim_matches('\n').to_owned()));
        }

        let edition = index.map_or(&self.class.any, |index| self.examined.edition(&self.class, index));
        let Some(exercise) = edition.exercises.iter().find(|exercise| exercise.id == answer.id) else { return };
        item.task.clone_from(&exercise.step().task);
        if answer.answered {
            item.nodes = exercise.lab.cluster.nodes();
            item.nodes.sort_by_key(|node| *node != exercise.node());
        }
    }

    /// Returns a submission's commands for one exercise or for all, with what the student's lab recorded.
    fn commands(&self, index: Option<usize>, exercise: Option<&str>) -> String {
        let Some(index) = index else { return String::new() };
        let sheet = self.evidence().intake.submissions[index].sheet.as_ref().filter(|_| exercise.is_none());
        let mut lines =
            Vec::from_iter(sheet.and_then(|sheet| sheet.student.as_ref()).map(|id| format!("Student: {id}")));

        for (answered, commands) in self.examined.answers(&self.class, index) {
            match exercise {
                Some(id) if id != answered.id => continue,
                Some(_) => {}
                None => lines.push(format!("\n# {}", answered.title)),
            }
            lines.extend(
                commands.iter().map(Typed::from).map(|typed| format!("{}$ {}", typed.node, typed.line.trim_end())),
            );
        }
        lines.join("\n").trim().to_owned()
    }

    /// Keeps the order of first use, so that a preset's key doesn't change while a person marks.
    fn presets(&self, exercise: &str) -> Vec<(Points, String)> {
        let log = &self.book.log;
        let mut used: Vec<_> =
            log.all().filter(|one| matches!(&one.subject, Subject::Answer(_, id) if id == exercise)).collect();
        used.sort_by_key(|decision| &decision.signature.time);

        let rubric = self.rubric(exercise);
        let mut presets = rubric.to_vec();
        for decision in used.into_iter().filter(|decision| !decision.comment.is_empty() && log.is_live(decision)) {
            let Some(points) = decision.points_by(rubric) else { continue };
            let preset = (points, decision.comment.clone());
            if presets.len() < MAX_PRESETS && !presets.contains(&preset) {
                presets.push(preset);
            }
        }
        presets
    }

    fn rubric(&self, exercise: &str) -> &[(Points, String)] {
        self.class.assignment.question(exercise).map_or(&[], |question| &question.rubric)
    }

    /// Returns the other answers to the same exercise that failed the same checks with the same findings, or that have the same
    /// words. They are open for the same kind of reason, or else nobody has decided about them.
    pub fn alike(&self, subject: &Subject) -> Vec<Subject> {
        let Subject::Answer(student, exercise) = subject else { return Vec::new() };
        let topics: BTreeMap<_, _> =
            self.results.matters().iter().map(|matter| (&matter.subject, matter.topic)).collect();
        let log = &self.book.log;
        let decided: BTreeSet<_> =
            log.all().filter(|decision| log.is_live(decision)).map(|decision| &decision.subject).collect();

        let own = self.results.class.of(student).and_then(|grade| self.failure(grade, subject));
        let same =
            self.results.class.grades.iter().filter(|grade| own.is_some() && self.failure(grade, subject) == own);
        let others = same.map(|grade| Subject::Answer(grade.student.id.clone(), exercise.clone()));
        let is_decided = |other: &Subject| {
            decided.contains(other) || self.copies_of(other).iter().any(|copy| decided.contains(copy))
        };
        let is_free = |other: &Subject| topics.contains_key(other) || !is_decided(other);
        let own = [self.copies_of(subject), vec![subject.clone()]].concat();
        others
            .filter(|other| !own.contains(other) && topics.get(other) == topics.get(subject) && is_free(other))
            .collect()
    }

    fn failure<'a>(&'a self, grade: &'a Grade, subject: &Subject) -> Option<Vec<&'a str>> {
        let answer = answer_in(grade, subject)?;
        let failed = answer.checks.iter().map(|check| &check.report).filter(|report| report.status == Status::Fail);
        let words = self.evidence().written(self.evidence().graded(grade)?, &answer.id).split_whitespace();
        let failure: Vec<&str> = failed.flat_map(|report| [&*report.id, &*report.seen]).chain(words).collect();
        Some(failure).filter(|failure| !failure.is_empty())
    }

    fn history(&self, subject: &Subject, files: &BTreeSet<usize>) -> Vec<Event> {
        let mut events = Vec::new();
        for File { path, source, added, .. } in files.iter().map(|at| self.file(*at)) {
            events.push(Event { time: added, text: format!("`{path}` came from `{source}`"), undo: None });
        }

        let log = &self.book.log;
        let copies = self.copies_of(subject);
        let is_related = |other: &Subject| match (other, subject) {
            (Subject::File(id) | Subject::Time(id), _) => {
                files.iter().any(|at| self.evidence().arrivals[*at].copies.contains(id))
            }
            (Subject::Answer(..), Subject::Answer(..)) => other == subject || copies.contains(other),
            (_, Subject::Setting(id)) => other.student() == Some(id),
            _ => other.student().is_some() && other.student() == subject.student(),
        };
        for decision in log.all().filter(|decision| is_related(&decision.subject)) {
            let mut text = format!("`{}`: {decision}", decision.subject);
            if !decision.comment.is_empty() {
                text += &format!(": “{}”", decision.comment);
            }
            if let (Ruling::Points(given), Subject::Answer(_, id)) = (&decision.ruling, &decision.subject)
                && let Some(now) = decision.points_by(self.rubric(id)).filter(|now| now != given)
            {
                text += &format!(" (now {now}, by the rubric)");
            }
            if decision.signature.edition != self.class.assignment.edition {
                text += &format!(" (edition {})", decision.signature.edition);
            }
            if !log.is_live(decision) && decision.ruling != Ruling::Undo {
                text += " (undone)";
            }

            let can_undo = log.is_live(decision) && !matches!(decision.ruling, Ruling::Adjustment(_));
            events.push(Event {
                time: decision.signature.time.clone(),
                text,
                undo: can_undo.then(|| decision.id.clone()),
            });
        }

        events.sort_by(|one, other| one.time.cmp(&other.time));
        events
    }
}
