//! The one function from evidence and decisions to marks.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;

use super::decision::{Log, Ruling};
use super::evidence::{Attempt, Evidence};
use super::mark::{Award, Mark};
use super::review::Outcome;
use super::{doubts, stamps, worksheet};
use crate::grade::Standing;
use crate::report::matter::{Concern, Urgency};
use crate::report::upload::Export;
use crate::report::{ClassGrades, Results, Subject, Topic, stuck_in};

/// The marks of a class while they are derived.
struct Marking<'e> {
    evidence: &'e Evidence,
    log: &'e Log,
    /// The subjects about which nobody has to be asked, because a decision names them.
    dismissed: BTreeSet<Subject>,
    concerns: Vec<Concern>,
}

impl Evidence {
    /// Derives the marks. `now` only decides who can still hand in.
    pub fn marks(&self, log: &Log, now: Timestamp) -> Results {
        let chosen: BTreeMap<&str, &Attempt> =
            self.attempts.keys().filter_map(|id| Some((&**id, self.choose(log, id)?))).collect();
        let grades = chosen.values().map(|attempt| attempt.grade.clone()).collect();
        let mut class =
            ClassGrades::new(&self.assignment, &self.edition, &self.roster, &self.intake.submissions, grades);
        class.alike.clone_from(&self.alike);
        for (id, attempts) in self.attempts.iter().filter(|(_, attempts)| attempts.len() > 1) {
            class.stuck.extend(stuck_in(id, &attempts.iter().map(|one| one.grade.clone()).collect::<Vec<_>>()));
        }

        let settings =
            log.subjects().filter(|subject| matches!(subject, Subject::Setting(_)) && !log.live(subject).is_empty());
        let mut marking = Marking { evidence: self, log, dismissed: settings.cloned().collect(), concerns: Vec::new() };
        let mut marks = Mark::all(&self.assignment, &self.intake, &mut class);
        for mark in &mut marks {
            marking.decide(mark, chosen.get(mark.grade.student.id.as_str()).copied());
        }

        let settled = Settled::of(&marks, &marking.dismissed);
        let is_settled = |subject: &Subject| settled.contains(subject);
        let mut results = Mark::into_results(marks, class, &self.intake);
        let mut concerns = self.by_rules(log, &results, &is_settled, now);
        concerns.retain(|concern| !is_settled(&concern.matter.subject));
        marking.concerns.append(&mut concerns);
        if self.is_trial() {
            // The others' work is absent, so every decision about it would seem outdated.
            let has_work = |id: &str| !self.submissions_of(id).is_empty();
            marking.concerns.retain(|concern| concern.matter.subject.student().is_none_or(has_work));
        }
        self.defer_strangers(&mut marking.concerns);
        marking.concerns.extend(self.about_later_editions(log, &is_settled));

        results.messages.clone_from(&self.messages);
        results.matches.clone_from(&self.matches);
        results.given = Some(self.previous.given(log.publications()));
        let with_student =
            if self.is_trial() || self.roster.students.is_empty() { usize::MAX } else { self.roster.students.len() };
        let grades = &results.class.grades;
        results.warnings = doubts::unapplied_penalties(&self.assignment, &grades[..with_student.min(grades.len())]);
        results.raise(&marking.concerns);

        // These depend on which grades are withheld.
        let mut concerns = self.about_course_grades(&results);
        concerns.retain(|concern| !is_settled(&concern.matter.subject));
        results.raise(&concerns);
        results.undecided = Some(self.undecided(&results, now));
        results
    }

    fn by_rules(&self, log: &Log, results: &Results, is_settled: super::IsSettled<'_>, now: Timestamp) -> Vec<Concern> {
        let Self { assignment, intake, .. } = self;
        let grades = &results.class.grades;
        let mut concerns = doubts::stray_adjustments(assignment, grades);
        concerns.extend(stamps::concerns(assignment, intake, grades, is_settled));
        if self.is_trial() {
            return concerns;
        }

        concerns.extend(self.about_files(grades));
        if let Some((book, links)) = self.exports.iter().rfind(|(book, _)| book.moodle().is_some()) {
            concerns.extend(worksheet::concerns(assignment, (book, links), &self.received, grades, is_settled, now));
        }
        concerns.extend(doubts::unknown_penalties(assignment, grades, |grade| self.may_be_late(grade)));

        // Decisions name students by id, so they would be lost unnoticed if the roster's ids changed.
        let marks =
            log.all().filter(|one| matches!(one.ruling, Ruling::Points(_) | Ruling::Excuse) && log.is_live(one));
        for id in self.strangers(marks.filter_map(|one| one.subject.student())) {
            let why = format!(
                "the roster no longer has the id `{id}`, so the decisions about that student have no effect. Accept that if they have \
                 left; otherwise, give this assignment a roster of its own, with the old ids in an `id` column"
            );
            concerns.push(Concern::new(Subject::Setting(id.to_owned()), Topic::Settings, &why).asking(why));
        }
        concerns
    }

    /// Withholds all grades if another tutor has published an edition that this folder lacks. An upload would undo their correction.
    fn about_later_editions(&self, log: &Log, is_settled: super::IsSettled<'_>) -> Vec<Concern> {
        let editions = log.publications().iter().filter_map(|publication| publication.edition.as_ref());
        let is_unknown =
            |name: &&String| !self.assignment.knows_edition(name) && !is_settled(&Subject::Setting((*name).clone()));
        let Some(edition) = editions.rev().find(is_unknown).filter(|_| !self.is_trial()) else { return Vec::new() };

        let why = format!(
            "the gradebook has grades from edition `{edition}`, which this folder lacks. Get its frozen.json and assignment.toml, or \
             run `swarmlab mark accept {edition}:settings` if that edition was given up"
        );
        let withhold = |student: &crate::Student| Concern {
            urgency: Urgency::Later,
            ..Concern::doubt(&student.id, Topic::Edition, "").withholding(true)
        };
        let concern = Concern::new(Subject::Setting(edition.clone()), Topic::Settings, &why).asking(why);
        self.roster.students.iter().map(withhold).chain([concern]).collect()
    }

    fn is_trial(&self) -> bool {
        self.arrivals.is_empty()
    }

    /// Returns those of `ids` that the roster lacks, if there is one.
    fn strangers<'i>(&self, ids: impl Iterator<Item = &'i str>) -> BTreeSet<&'i str> {
        let enrolled: BTreeSet<&str> = self.roster.students.iter().map(|student| student.id.as_str()).collect();
        ids.filter(|id| !enrolled.is_empty() && !enrolled.contains(id)).collect()
    }

    /// Unmatched work is marked once it has its student.
    fn defer_strangers(&self, concerns: &mut [Concern]) {
        let strangers = self.strangers(self.intake.submissions.iter().map(|one| one.student.id.as_str()));
        let is_strangers =
            |concern: &&mut Concern| concern.matter.subject.student().is_some_and(|id| strangers.contains(id));
        for concern in concerns.iter_mut().filter(is_strangers).filter(|_| !self.is_trial()) {
            concern.urgency = Urgency::Later;
        }
    }

    fn about_course_grades(&self, results: &Results) -> Vec<Concern> {
        let newest: BTreeMap<_, _> = self.exports.iter().map(|(book, links)| (book.system(), (book, links))).collect();
        let mut concerns = Vec::new();
        for (book, links) in newest.into_values().filter(|_| !self.is_trial()) {
            let mut export = Export::new(&self.assignment, results, &self.roster, book, links);
            export.has_comments = false;
            concerns.extend(export.grade_file().ok().flatten().iter().flat_map(|file| file.concerns()));
        }
        concerns
    }

    /// Returns the students whose points may still change.
    fn undecided(&self, results: &Results, now: Timestamp) -> BTreeSet<String> {
        let matters = results.matters().iter().filter(|matter| matter.topic != Topic::Message);
        let mut students: BTreeSet<String> =
            matters.filter_map(|matter| matter.subject.student()).map(str::to_owned).collect();
        students.extend(results.treatments.iter().filter(|(_, one)| one.is_withheld).map(|(id, _)| id.clone()));

        for file in results.files.iter().filter(|file| file.needs_attention) {
            students.extend(file.students.iter().cloned());
        }
        let submissions = self.intake.submissions.iter().zip(&self.intake.origins);
        let in_doubt = submissions.filter(|(_, origin)| results.files[origin.file].needs_attention);
        students.extend(in_doubt.map(|(submission, _)| submission.student.id.clone()));

        let has_stray_work = results.files.iter().any(|file| file.needs_attention || file.may_be_shared);
        for grade in results.class.grades.iter().filter(|grade| grade.standing == Standing::Missing) {
            let id = &grade.student.id;
            if has_stray_work || self.assignment.exceptions.extension_of(id).is_some_and(|due| now < due.at) {
                students.insert(id.clone());
            }
        }
        &students - &results.excused
    }
}

impl Marking<'_> {
    /// Applies the decisions about one student.
    fn decide(&mut self, mark: &mut Mark, attempt: Option<&Attempt>) {
        let Self { evidence, log, .. } = *self;
        let id = mark.grade.student.id.clone();
        let mut review = evidence.review(log, &mark.grade, attempt);

        let excuse = Subject::Excuse(id.clone());
        let mut is_excused = false;
        for subject in log.doubts_about(&id).chain([&excuse]) {
            let Outcome::Decided(decisions) = evidence.outcome(log, &mark.grade, subject) else { continue };
            review.awards.push(Award { points: None, ..Award::of(None, &decisions, &[]) });
            mark.treatment.accepted.extend((decisions[0].ruling == Ruling::Accept).then(|| subject.clone()));
            is_excused |= *subject == excuse;
            self.dismissed.insert(subject.clone());
        }

        // The points in `assignment.toml` have become decisions, but its comments hold for any work.
        let adjustments = evidence.assignment.exceptions.adjustments.iter().filter(|one| one.student() == id);
        review.awards.extend(adjustments.map(|adjustment| Award { points: None, ..adjustment.into() }));
        let unintended = mark.award(&evidence.assignment, review.awards);
        if is_excused {
            return mark.excuse();
        }

        self.concerns.append(&mut review.concerns);
        self.concerns
            .extend(unintended.into_iter().filter(|concern| !self.dismissed.contains(&concern.matter.subject)));
        if let Some(why) =
            evidence.unfetched.get(&id).filter(|_| !self.dismissed.contains(&Subject::doubt(&id, Topic::Missing)))
        {
            self.concerns.extend(doubts::unfetched(&mut mark.grade, why));
        }
    }
}

/// The subjects about which nobody has to be asked.
struct Settled<'d> {
    dismissed: &'d BTreeSet<Subject>,
    /// For each student, the exercises whose points a person has set, and `None` for a total or an excuse.
    set: BTreeMap<String, BTreeSet<Option<String>>>,
}

impl<'d> Settled<'d> {
    fn of(marks: &[Mark], dismissed: &'d BTreeSet<Subject>) -> Self {
        Self { dismissed, set: marks.iter().map(|mark| (mark.grade.student.id.clone(), mark.set.clone())).collect() }
    }

    fn contains(&self, subject: &Subject) -> bool {
        let set = subject.student().and_then(|student| self.set.get(student));
        let has = |exercise: Option<&String>| set.is_some_and(|set| set.contains(&exercise.cloned()));
        let has_points = match subject {
            Subject::Doubt(_, Topic::Message | Topic::CourseGrade, _) => false,
            Subject::Answer(_, exercise) => has(Some(exercise)) || has(None),
            _ => has(None),
        };
        has_points || self.dismissed.contains(subject)
    }
}
