//! Turns what a teacher asks for into decisions.

use std::collections::BTreeSet;
use std::path::Path;

use classroom::Points;
use classroom::course::{Match, read_time};
use classroom::grade::Grade;
use classroom::marking::{Decision, Ruling, Signature};
use classroom::report::{Matter, Subject, Topic};
use jiff::Timestamp;
use lab::suggestion;
use lab_runner::error::CliError;
use lab_runner::paths::resolve;
use serde::Deserialize;

use super::Marker;
use crate::assignment::roster_suggestion;

/// The maximum length of a comment, in characters.
const MAX_COMMENT_CHARS: usize = 2000;

/// What to do with an item. The values are as the teacher typed them.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Let the calculated points stand.
    Accept,
    /// Set the points of an answer, or else the student's total.
    Give(String),
    /// Excuse the student.
    Excuse,
    /// Credit a file to these students, who are separated by commas.
    Assign(String),
    /// Stop counting a file.
    Withdraw,
    /// Set the time at which a file, or a student's graded work, was handed in.
    Date(String),
}

impl Marker {
    /// Looks up an item: an open matter, `STUDENT`, `STUDENT/EXERCISE`, or a file's id or path.
    pub fn find(&self, name: &str) -> Result<Subject, CliError> {
        if let Some(matter) = self.results.matters().iter().find(|matter| matter.subject.to_string() == name) {
            return Ok(matter.subject.clone());
        }
        if let Ok(grade) = self.student(name) {
            return Ok(Subject::Total(grade.student.id.clone()));
        }
        if let Some(id) = self.find_file(name)? {
            return Ok(Subject::File(id));
        }

        let Some((student, exercise)) = name.rsplit_once('/') else {
            let name = name.escape_debug();
            return Err(CliError::usage(format!(
                "`{name}` is no student, file or open matter; `swarmlab mark list` shows what is open"
            )));
        };
        let grade = self.student(student)?;
        let known: Vec<&str> = grade.exercises.iter().map(|exercise| exercise.id.as_str()).collect();
        if !known.contains(&exercise) {
            return Err(CliError::usage(format!(
                "no exercise `{exercise}` in this assignment{}",
                suggestion(exercise, &known)
            )));
        }
        Ok(Subject::Answer(grade.student.id.clone(), exercise.to_owned()))
    }

    fn find_file(&self, name: &str) -> Result<Option<String>, CliError> {
        let files = self.results.files.iter().zip(&self.evidence().arrivals);
        let named = files.filter(|(file, arrival)| {
            arrival.copies.contains(name) || file.path == name || format!("{}/{}", arrival.source, file.path) == name
        });
        match &named.map(|(_, arrival)| arrival.id.clone()).collect::<Vec<_>>()[..] {
            ids @ ([] | [_]) => Ok(ids.first().cloned()),
            ids => Err(CliError::usage(format!(
                "several files are called `{name}`. Name one of {}; `swarmlab mark files` describes them",
                ids.join(", ")
            ))),
        }
    }

    /// Returns the other files that have the same work by the same students, as when each partner uploads it.
    fn twins_of(&self, id: &str) -> Vec<Subject> {
        let evidence = self.evidence();
        let file = evidence.arrivals.iter().position(|arrival| arrival.id == id);
        let twins = file.into_iter().flat_map(|file| evidence.twins_of(file));
        twins.map(|twin| Subject::File(evidence.arrivals[twin].id.clone())).collect()
    }

    /// Replaces a download with the ids of the files that first came with it. It's named by its path, or by the end of only its path.
    pub fn expand(&self, name: &str) -> Vec<String> {
        let sources = BTreeSet::from_iter(self.evidence().arrivals.iter().map(|arrival| Path::new(&arrival.source)));
        let is_at_path = |source: &&Path| resolve(&self.class.folder.join(source)) == resolve(Path::new(name));
        let by_path = sources.get(Path::new(name)).copied().or_else(|| sources.iter().copied().find(is_at_path));
        let by_end =
            Vec::from_iter(sources.iter().copied().filter(|source| !name.is_empty() && source.ends_with(name)));
        let source = by_path.or(by_end.first().copied().filter(|_| by_end.len() == 1));

        let arrivals = self.evidence().arrivals.iter().filter(|arrival| Some(Path::new(&arrival.source)) == source);
        let ids: Vec<String> = arrivals.map(|arrival| arrival.id.clone()).collect();
        if ids.is_empty() || !matches!(self.find_file(name), Ok(None)) { vec![name.to_owned()] } else { ids }
    }

    /// Returns the grade of a student, who can be named in any way that the roster knows.
    pub fn student(&self, name: &str) -> Result<&Grade, CliError> {
        let grades = &self.results.class;
        grades
            .of(name)
            .or_else(|| grades.grades.get(self.class.directory.find(name).one()?))
            .ok_or_else(|| self.no_student(name))
    }

    fn no_student(&self, name: &str) -> CliError {
        if let Match::Ambiguous(all) = self.class.directory.find(name) {
            let ids = Vec::from_iter(all.iter().map(|at| self.class.roster.students[*at].id.as_str())).join(", ");
            return CliError::usage(format!(
                "several students are called `{}`; name one of {ids}",
                name.escape_debug()
            ));
        }
        let known: Vec<&str> = self.class.roster.students.iter().map(|student| student.id.as_str()).collect();
        CliError::usage(format!("no student `{}`{}", name.escape_debug(), roster_suggestion(name, &known)))
    }

    /// Returns the same answer under the names of the partners who handed it in.
    pub fn copies_of(&self, subject: &Subject) -> Vec<Subject> {
        let Subject::Answer(_, exercise) = subject else { return Vec::new() };
        let partners = self.evidence().sharers(&self.results, subject).into_iter();
        partners.map(|partner| Subject::Answer(partner.to_owned(), exercise.clone())).collect()
    }

    /// Returns the number of the attempt whose answer `subject` names.
    pub fn attempt_for(&self, subject: &Subject) -> Option<u32> {
        let Subject::Answer(student, _) = subject else { return None };
        Some(self.results.class.of(student)?.attempt)
    }

    /// Returns the id of the file that a student's mark is for, or else of their last one.
    pub(super) fn graded_file(&self, grade: &Grade) -> Option<&str> {
        let evidence = self.evidence();
        let index = evidence.graded(grade).or_else(|| evidence.submissions_of(&grade.student.id).last().copied())?;
        Some(&evidence.arrivals.get(evidence.intake.origins[index].file)?.id)
    }

    /// Returns what the author of a decision about `subject` may not expect, as after a mistyped date or a trial.
    pub fn remarks_on(&self, subject: &Subject) -> Vec<String> {
        let remark = |grade: &Grade| {
            let id = &grade.student.id;
            match subject {
                Subject::Answer(student, _) if student == id && grade.attempt == 0 => {
                    Some(format!("The gradebook has no work of {id} that counts."))
                }
                Subject::Time(file) if self.graded_file(grade) == Some(file) => Some(match &grade.late {
                    Some(late) if late.closed => format!("That is after submissions had closed for {id}."),
                    Some(late) => format!("That is {} late, which costs {id} {}%.", late.shown(), late.percent),
                    None => format!("That is on time for {id}."),
                }),
                _ => None,
            }
        };
        self.results.class.grades.iter().filter_map(remark).collect()
    }

    /// Returns the id of a decision that excuses a student.
    pub fn excuse_of(&self, student: &str) -> Option<&str> {
        let log = &self.book.log;
        let excuse =
            log.all().find(|one| matches!(&one.subject, Subject::Excuse(id) if id == student) && log.is_live(one));
        excuse.map(|decision| decision.id.as_str())
    }

    pub(super) fn matter(&self, subject: &Subject) -> Option<&Matter> {
        self.results.matters().iter().find(|matter| matter.subject == *subject)
    }

    /// Stores one decision for each item, or none if one isn't possible. [`refresh`](Self::refresh) then updates the marks.
    pub fn decide(&mut self, items: &[String], action: &Action, comment: &str) -> Result<Vec<Decision>, CliError> {
        self.decide_for(items, action, comment, false)
    }

    /// Like [`decide`](Self::decide). With `alone`, a decision about an answer isn't for the student's partners.
    pub fn decide_for(
        &mut self,
        items: &[String],
        action: &Action,
        comment: &str,
        alone: bool,
    ) -> Result<Vec<Decision>, CliError> {
        if comment.chars().count() > MAX_COMMENT_CHARS {
            return Err(CliError::usage(format!(
                "the comment is longer than {MAX_COMMENT_CHARS} characters; shorten it"
            )));
        }

        let mut decisions = Vec::new();
        let mut covered = BTreeSet::new();
        for name in items {
            let (subject, ruling) = self.ruling(name, action)?;
            if covered.contains(&subject) {
                continue;
            }
            covered.extend(self.copies_of(&subject).into_iter().filter(|_| !alone));

            // A total in answer to the course system's grade keeps that grade, even if the scales round differently.
            if let (Ruling::Points(_), Ok(kept @ Subject::Doubt(_, Topic::CourseGrade, _))) = (&ruling, self.find(name))
            {
                decisions.push(self.decision(kept, ruling.clone(), ""));
            }
            if let (Subject::File(id), Ruling::Withdraw) = (&subject, &ruling) {
                let twins = self.twins_of(id).into_iter().filter(|twin| covered.insert(twin.clone()));
                decisions.extend(twins.map(|twin| self.decision(twin, Ruling::Withdraw, comment)));
            }
            covered.insert(subject.clone());
            let decision = self.decision(subject, ruling, comment);
            decisions.push(if alone { decision.for_student_alone() } else { decision });
        }
        decisions.iter().try_for_each(|decision| self.book.add(decision.clone()))?;
        Ok(decisions)
    }

    /// Accepts the open matters that are `chosen`, including those that this brings up.
    pub fn accept_all(&mut self, chosen: impl Fn(&Matter) -> bool) -> Result<(), CliError> {
        loop {
            let matters = self.results.matters().iter().filter(|matter| matter.can_be_accepted() && chosen(matter));
            let decisions: Vec<_> =
                matters.map(|matter| self.decision(matter.subject.clone(), Ruling::Accept, "")).collect();
            if decisions.is_empty() {
                return Ok(());
            }
            decisions.into_iter().try_for_each(|decision| self.book.add(decision))?;
            self.derive();
        }
    }

    /// Takes back the decision with this id, and returns it.
    pub fn undo(&mut self, id: &str) -> Result<Decision, CliError> {
        let log = &self.book.log;
        let Some(decision) = log.all().find(|decision| decision.id == id && log.is_live(decision)).cloned() else {
            let id = id.escape_debug();
            return Err(CliError::usage(format!(
                "there is no decision `{id}` to undo; `swarmlab mark show STUDENT` lists them"
            )));
        };
        if matches!(decision.ruling, Ruling::Adjustment(_)) {
            return Err(CliError::usage("that is an [[adjustment]]; remove it from assignment.toml"));
        }

        self.book.add(decision.undo(self.signature()))?;
        Ok(decision)
    }

    fn decision(&self, subject: Subject, ruling: Ruling, comment: &str) -> Decision {
        self.evidence().decide(&self.book.log, &self.results, subject, ruling, comment, self.signature())
    }

    fn signature(&self) -> Signature {
        Signature::new(&self.book.author, Timestamp::now(), &self.class.assignment)
    }

    fn ruling(&self, name: &str, action: &Action) -> Result<(Subject, Ruling), CliError> {
        let file = || {
            let unknown =
                || CliError::usage(format!("no file `{name}` in the gradebook; `swarmlab mark files` lists them"));
            self.find_file(name)?.ok_or_else(unknown)
        };

        match action {
            Action::Withdraw => Ok((Subject::File(file()?), Ruling::Withdraw)),
            Action::Assign(names) => Ok((Subject::File(file()?), Ruling::Assign(self.ids_of(names)?))),
            Action::Date(text) => {
                let expected = || CliError::usage(format!("`{text}` is no time; write it as `2026-10-05 21:59`"));
                let time = read_time(text, self.class.assignment.due.as_ref()).ok_or_else(expected)?;
                let id = file().or_else(|error| self.file_to_date(name)?.ok_or(error))?;
                Ok((Subject::Time(id), Ruling::Date(time.to_string())))
            }
            Action::Excuse => Ok((Subject::Excuse(self.of_student(name)?.1.student.id.clone()), Ruling::Excuse)),
            Action::Accept => {
                if let subject @ Subject::Setting(_) = self.find(name)? {
                    return Ok((subject, Ruling::Accept));
                }
                let (subject, _) = self.of_student(name)?;
                self.why_unacceptable(&subject).map_or(Ok((subject, Ruling::Accept)), |why| Err(CliError::usage(why)))
            }
            Action::Give(text) => {
                let (subject, grade) = self.of_student(name)?;
                let (subject, most) = match super::view::answer_in(grade, &subject) {
                    Some(answer) => (subject, answer.most),
                    None => (Subject::Total(grade.student.id.clone()), grade.most),
                };

                let points = text.trim().replace(',', ".").parse().ok().and_then(Points::from_number);
                let expected =
                    || CliError::usage(format!("{subject} takes 0 to {most} points, with at most two decimal places"));
                let points = points.filter(|points| *points <= most).ok_or_else(expected)?;
                Ok((subject, Ruling::Points(points)))
            }
        }
    }

    /// Returns the graded file of a matter, or a student's only one.
    fn file_to_date(&self, name: &str) -> Result<Option<String>, CliError> {
        let Ok((subject, grade)) = self.of_student(name) else { return Ok(None) };
        if matches!(subject, Subject::Total(_)) && self.evidence().submissions_of(&grade.student.id).len() > 1 {
            return Err(CliError::usage(format!(
                "{name} has several files; name one, as `swarmlab mark show {name}` lists them"
            )));
        }
        Ok(self.graded_file(grade).map(str::to_owned))
    }

    fn of_student(&self, name: &str) -> Result<(Subject, &Grade), CliError> {
        let subject = self.find(name)?;
        let wrong =
            || CliError::usage(format!("`{name}` is no student or answer; a file can be assigned, dated or withdrawn"));
        let grade = self.student(subject.student().ok_or_else(wrong)?)?;

        let roster = &self.class.roster.students;
        if !roster.is_empty() && roster.iter().all(|student| student.id != grade.student.id) {
            return Err(CliError::usage(format!(
                "`{}` is not in the roster; assign the file to its student first",
                grade.student.id
            )));
        }
        Ok((subject, grade))
    }

    pub(super) fn why_unacceptable(&self, subject: &Subject) -> Option<String> {
        let is_written = matches!(subject, Subject::Answer(_, id) if self.class.assignment.question(id).is_some());
        let matter = self.matter(subject);
        if is_written || matter.is_some_and(|matter| !matter.can_be_accepted()) {
            return Some(format!("{subject} has no calculated points to accept; give it points"));
        }

        // Accepting a total doesn't settle its parts, as a teacher might think.
        let mut own = self.results.matters().iter().filter(|other| other.subject.student() == subject.student());
        let open = own.find(|other| other.topic != Topic::Message).filter(|_| matter.is_none())?;
        matches!(subject, Subject::Total(_)).then(|| format!("name what you accept, such as `{}`", open.subject))
    }

    fn ids_of(&self, names: &str) -> Result<Vec<String>, CliError> {
        let mut ids = Vec::new();
        for (name, found) in self.class.directory.find_all(names) {
            ids.push(self.class.roster.students[found.one().ok_or_else(|| self.no_student(&name))?].id.clone());
        }
        if ids.is_empty() { Err(self.no_student(names)) } else { Ok(ids) }
    }
}
