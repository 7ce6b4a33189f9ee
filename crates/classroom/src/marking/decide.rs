//! Makes decisions: ties what a person says to the work that they were shown.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::decision::{Decision, Level, Log, Ruling, Scope, Signature, one_line};
use super::evidence::{Evidence, digest_of};
use crate::report::{Results, Subject};
use crate::sheet;

impl Evidence {
    /// Returns a value that changes when the work or the decisions that `subject` refers to do.
    pub fn state_of(&self, log: &Log, results: &Results, subject: &Subject) -> String {
        let about = self.current(results, subject);
        digest_of(self.decisions_on(log, subject).iter().map(|decision| decision.id.as_str()).chain([about.as_str()]))
    }

    /// Returns a decision about the work that `results` show. It overrules what `log` says about that work. One about an
    /// answer is also for the partners who handed it in.
    pub fn decide(
        &self,
        log: &Log,
        results: &Results,
        subject: Subject,
        ruling: Ruling,
        comment: &str,
        signature: Signature,
    ) -> Decision {
        let about = [self.current(results, &subject)].into();
        let comment = one_line(comment);
        let grade = subject.student().and_then(|student| results.class.of(student));
        let instead_of = ruling.points().and(grade).map(|grade| self.score(grade, &subject));
        let level = ruling.points().and_then(|points| Level::of(self.rubric(&subject), points, &comment));
        let scope = Some(if matches!(subject, Subject::Answer(..)) { Scope::Work } else { Scope::Student });
        let mut decision = Decision {
            about,
            comment,
            instead_of,
            level,
            scope,
            ..self.on_all_attempts(log, subject, ruling, signature)
        };

        // Another attempt must not undo a deduction unnoticed.
        if instead_of.is_some_and(|calculated| decision.ruling.points() < Some(calculated.points)) {
            decision.seen.clone_from(&decision.about);
        }
        decision.with_id()
    }

    /// Returns a decision for each new `[[adjustment]]`, which ties it to the work that the student has handed in so far.
    pub fn bind_adjustments(&self, log: &Log, signature: &Signature) -> Vec<Decision> {
        // A total comes after the answers, and has to know their points.
        let mut extended = Cow::Borrowed(log);
        let mut decisions = Vec::new();
        for (subject, points) in &log.adjustments {
            let ruling = Ruling::Adjustment(*points);
            let is_new = log.live(subject).iter().all(|decision| decision.ruling != ruling);
            if is_new && subject.student().is_some_and(|student| self.knows(student)) {
                let mut decision = self.on_all_attempts(&extended, subject.clone(), ruling, signature.clone());
                if self.has_changed_since_upgrade(subject) {
                    decision.about.clear();
                    decision.seen.clear();
                }
                let decision = decision.with_id();
                extended.to_mut().add(decision.clone());
                decisions.push(decision);
            }
        }
        decisions
    }

    /// Returns whether a release without a gradebook graded other commands than any that the student has now.
    fn has_changed_since_upgrade(&self, subject: &Subject) -> bool {
        let student = subject.student().unwrap_or_default();
        let sheets: Vec<_> =
            self.submissions_of(student).iter().filter_map(|at| self.intake.submissions[*at].sheet.as_ref()).collect();

        let mut graded = self.previous.commands_before_upgrade(student);
        graded.retain(|(exercise, _)| !matches!(subject, Subject::Answer(_, id) if id != exercise));
        let is_graded = |sheet: &&sheet::Sheet| {
            graded
                .iter()
                .all(|(id, lines)| sheet.answers.get(*id).into_iter().flatten().map(|command| &command.line).eq(lines))
        };
        !sheets.is_empty() && !sheets.iter().any(is_graded)
    }

    fn knows(&self, student: &str) -> bool {
        !self.submissions_of(student).is_empty() || self.roster.students.iter().any(|other| other.id == student)
    }

    fn on_all_attempts(&self, log: &Log, subject: Subject, ruling: Ruling, signature: Signature) -> Decision {
        let own = self.submissions_of(subject.student().unwrap_or_default());
        let mut seen: BTreeSet<String> = own.iter().map(|at| self.digest(&subject, Some(*at))).collect();
        if seen.is_empty() {
            seen.insert(self.digest(&subject, None));
        }

        let replaces = self.decisions_on(log, &subject).iter().map(|decision| decision.id.clone()).collect();
        let (basis, sum) =
            if let Subject::Total(student) = &subject { self.basis(log, student) } else { Default::default() };
        Decision {
            id: String::new(),
            signature,
            subject,
            ruling,
            comment: String::new(),
            about: seen.clone(),
            seen,
            replaces,
            instead_of: None,
            scope: Some(Scope::Student),
            level: None,
            basis,
            sum,
        }
    }

    /// Returns the partners whose graded answer is the very one that `subject` names.
    pub fn sharers(&self, results: &Results, subject: &Subject) -> Vec<&str> {
        let Subject::Answer(student, exercise) = subject else { return Vec::new() };
        let work_of = |id: &str| self.current(results, &Subject::Answer(id.to_owned(), exercise.clone()));
        self.partners(student).into_iter().filter(|partner| work_of(partner) == work_of(student)).collect()
    }

    fn current(&self, results: &Results, subject: &Subject) -> String {
        self.digest(subject, subject.student().and_then(|student| self.graded(results.class.of(student)?)))
    }
}
