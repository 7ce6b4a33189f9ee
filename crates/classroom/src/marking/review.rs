//! What the decisions make of one student's work.

use std::collections::{BTreeMap, BTreeSet};

use super::decision::{Decision, Log, Rubric, Ruling, Scope, holding, one_line};
use super::doubts;
use super::evidence::{Attempt, Evidence, digest_of};
use super::mark::{Award, Mark};
use crate::Points;
use crate::grade::{ExerciseGrade, Grade};
use crate::report::matter::{Concern, STUDENTS, Urgency};
use crate::report::{Subject, Topic};

/// What the log says about one subject.
pub(super) enum Outcome<'l> {
    Undecided,
    /// These decisions hold, and agree.
    Decided(Vec<&'l Decision>),
    /// Decisions disagree, or something has changed since, as the text says.
    Open(Topic, String),
}

#[derive(Default)]
pub(super) struct Review {
    pub awards: Vec<Award>,
    pub concerns: Vec<Concern>,
    /// The points that a total is based on; see [`Decision::basis`].
    basis: BTreeMap<String, Points>,
}

impl Award {
    pub(super) fn of(exercise: Option<&str>, decisions: &[&Decision], rubric: &Rubric) -> Self {
        let comments: BTreeSet<&str> = decisions.iter().map(|decision| decision.comment.as_str()).collect();
        let comment = Vec::from_iter(comments).join(" ").trim().to_owned();
        Self { exercise: exercise.map(str::to_owned), points: decisions[0].points_by(rubric), comment }
    }
}

impl Evidence {
    /// Returns the attempt that would be best if all its open answers got full points. The teacher is asked only about that one, so
    /// another comes up only if it can still win.
    pub(super) fn choose(&self, log: &Log, student: &str) -> Option<&Attempt> {
        let attempts = self.attempts.get(student)?;
        if attempts.len() == 1 {
            return attempts.first();
        }

        // `max_by_key` returns the last of equals, and the earliest attempt should win.
        attempts.iter().rev().max_by_key(|attempt| {
            let Review { mut awards, concerns, .. } = self.review_answers(log, &attempt.grade, Some(attempt));
            let open = Vec::from_iter(concerns.iter().filter(|concern| concern.urgency == Urgency::Decision));
            for exercise in &attempt.grade.exercises {
                if open.iter().any(|one| matches!(&one.matter.subject, Subject::Answer(_, id) if *id == exercise.id)) {
                    awards.push(Award {
                        exercise: Some(exercise.id.clone()),
                        points: Some(exercise.most),
                        ..Award::default()
                    });
                }
            }

            let mut mark = Mark::new(attempt.grade.clone());
            mark.award(&self.assignment, awards);
            (mark.grade.points.unwrap_or(Points::NONE), open.is_empty())
        })
    }

    /// Reviews a student's answers and their total. `attempt` is missing if they have no work that counts.
    pub(super) fn review(&self, log: &Log, grade: &Grade, attempt: Option<&Attempt>) -> Review {
        let student = &grade.student.id;
        let mut review = self.review_answers(log, grade, attempt);
        let total = match self.outcome(log, grade, &Subject::Total(student.clone())) {
            Outcome::Decided(all) if all[0].ruling.points().is_some() => {
                let sum = self.sum(grade, &review);
                let knows = |one: &&Decision| {
                    one.basis == review.basis && one.sum.zip(sum).is_none_or(|(then, now)| then == now)
                };
                let why = format!(
                    "{} in total, but the answers' marks or the late penalty have changed. Give the total again, or accept their sum",
                    all[0]
                );
                if all.iter().any(knows) { Outcome::Decided(all) } else { Outcome::Open(Topic::Changed, why) }
            }
            outcome => outcome,
        };

        match total {
            Outcome::Undecided => {}
            Outcome::Open(topic, why) => {
                let question = format!("the total of {student} isn't certain: {why}");
                let concern = Concern::new(Subject::Total(student.clone()), topic, why);
                review.concerns.push(concern.asking(question).provisional("The total is provisional."));
            }
            Outcome::Decided(decisions) => {
                if decisions[0].ruling.points().is_some() {
                    review.concerns =
                        review.concerns.into_iter().filter_map(|one| under_total(one, decisions[0])).collect();
                }
                review.awards.push(Award::of(None, &decisions, &[]));
            }
        }
        review
    }

    /// Returns what a total replaces: the points that people have given a student's answers, and the sum of all.
    pub(super) fn basis(&self, log: &Log, student: &str) -> (BTreeMap<String, Points>, Option<Points>) {
        let missing = self.assignment.missing(&self.edition, &crate::Student::unknown(student));
        let attempt = self.choose(log, student);
        let grade = attempt.map_or(&missing, |attempt| &attempt.grade);

        let review = self.review_answers(log, grade, None);
        let sum = attempt.and_then(|_| self.sum(grade, &review));
        (review.basis, sum)
    }

    fn sum(&self, grade: &Grade, review: &Review) -> Option<Points> {
        let mut mark = Mark::new(grade.clone());
        mark.award(&self.assignment, review.awards.clone());
        mark.grade.points
    }

    fn review_answers(&self, log: &Log, grade: &Grade, attempt: Option<&Attempt>) -> Review {
        let student = &grade.student.id;
        let mut review = Review::default();
        for exercise in &grade.exercises {
            let subject = Subject::Answer(student.clone(), exercise.id.clone());
            let mut open = None;
            match self.outcome(log, grade, &subject) {
                Outcome::Decided(decisions) => {
                    let rubric = self.rubric(&subject);
                    let award = Award::of(Some(&exercise.id), &decisions, rubric);
                    let has_points = award.points.or(exercise.points).is_some();
                    let counts_for_total = decisions.iter().any(|decision| decision.scope.is_some());

                    review
                        .basis
                        .extend(award.points.filter(|_| counts_for_total).map(|points| (exercise.id.clone(), points)));
                    review.concerns.extend(rubric_change(decisions[0], &subject, exercise, rubric));
                    review.concerns.extend(self.split_group(log, decisions[0]));
                    review.awards.push(award);
                    if has_points {
                        continue;
                    }
                }
                Outcome::Open(topic, why) => open = Some((topic, why)),
                Outcome::Undecided => {}
            }

            let open = match attempt {
                None => open,
                Some(_) if exercise.points.is_none() => {
                    let trouble = exercise.trouble.as_deref().unwrap_or_default();
                    Some((Topic::NotReplayed, format!("{trouble}; run `swarmlab grade` again")))
                }
                Some(_) if self.assignment.question(&exercise.id).is_some() => match open {
                    // It has been marked, but has no calculated points that the teacher could accept instead.
                    Some((topic, why)) => {
                        let mut concern = doubts::about_answer(student, &exercise.id, &exercise.title, topic, &why);
                        concern.matter.topic = Topic::Written;
                        review.concerns.push(concern);
                        continue;
                    }
                    None => self.why_unmarked(grade, exercise).map(|why| (Topic::Written, why)),
                },
                Some(attempt) => open.or_else(|| Some((Topic::Replay, self.doubt_about(attempt, exercise)?))),
            };
            review.concerns.extend(
                open.map(|(topic, why)| doubts::about_answer(student, &exercise.id, &exercise.title, topic, &why)),
            );
        }
        review
    }

    /// Returns a warning if points from an earlier release leave out a partner.
    fn split_group(&self, log: &Log, decision: &Decision) -> Option<Concern> {
        let (Subject::Answer(student, id), None, Ruling::Points(_)) =
            (&decision.subject, decision.scope, &decision.ruling)
        else {
            return None;
        };
        let is_left_out = |partner: &str| log.live(&Subject::Answer(partner.to_owned(), id.clone())).is_empty();
        self.partners(student).into_iter().any(is_left_out).then(|| {
            let warning = format!(
                "the marks of {STUDENTS} for `{id}` are from an earlier release, and don't count for their partners"
            );
            Concern::warning(decision.subject.clone(), warning)
        })
    }

    fn why_unmarked(&self, grade: &Grade, question: &ExerciseGrade) -> Option<String> {
        if question.answered {
            return Some("this written answer has no points yet".into());
        }

        let attached =
            self.graded(grade).and_then(|index| Some(&*self.intake.origins[index].unexplained.as_ref()?.example));
        let message = self.messages.contains_key(&grade.student.id).then_some("the message");

        // Only one attempt counts, but a sheet without commands was probably meant to add to it.
        let is_addition = |at: &&usize| {
            let sheet = &self.intake.submissions[**at].sheet;
            sheet.as_ref().is_some_and(|sheet| sheet.is_blank()) && !self.written(**at, &question.id).is_empty()
        };
        let addition = self.submissions_of(&grade.student.id).iter().find(is_addition);
        let addition = addition.map(|at| format!("`{}`", self.intake.files[self.intake.origins[*at].file].path));

        let elsewhere = attached.or(message).or(addition.as_deref())?;
        Some(format!("the block is empty, but {elsewhere} may be the answer"))
    }

    pub(super) fn outcome<'l>(&self, log: &'l Log, grade: &Grade, subject: &Subject) -> Outcome<'l> {
        let live = self.decisions_on(log, subject);
        if live.is_empty() {
            return Outcome::Undecided;
        }

        let index = self.graded(grade);
        let work = self.digest(subject, index);
        let (about_it, others): (Vec<_>, Vec<_>) =
            live.into_iter().partition(|one| one.about.contains(&work) || self.is_about_start(one, index));
        let decisions = holding(about_it);
        if decisions.is_empty() {
            let outdated =
                holding(others).into_iter().rfind(|one| one.ruling.points().is_some() && !one.seen.contains(&work));
            let own = self.submissions_of(&grade.student.id);
            let has_unreadable = own.iter().any(|at| self.intake.submissions[*at].sheet.is_none());
            let advice =
                if has_unreadable { ". One file can't be graded; if it doesn't belong here, withdraw it" } else { "" };
            return outdated.map_or(Outcome::Undecided, |one| {
                Outcome::Open(Topic::Changed, format!("the work has changed since {one}{advice}"))
            });
        }

        let rubric = self.rubric(subject);
        if decisions.windows(2).any(|pair| pair[0].points_by(rubric) != pair[1].points_by(rubric)) {
            let describe = |one: &&Decision| match one.points_by(rubric).filter(|now| Some(*now) != one.ruling.points())
            {
                Some(now) => format!("{one} for a level that now gives {now}"),
                None => one.to_string(),
            };
            return Outcome::Open(Topic::Conflict, Vec::from_iter(decisions.iter().map(describe)).join(", but "));
        }
        let now = self.score(grade, subject);
        let overtaken = decisions.iter().find_map(|one| one.why_overtaken(now, rubric, &self.assignment.edition));
        overtaken.map_or(Outcome::Decided(decisions), |why| Outcome::Open(Topic::Changed, why))
    }

    /// Returns whether a decision of version 1 is about a written answer as its release saw it: without attachments, and
    /// up to its first code block.
    fn is_about_start(&self, decision: &Decision, index: Option<usize>) -> bool {
        let (Subject::Answer(_, id), None, Some(index)) = (&decision.subject, decision.scope, index) else {
            return false;
        };
        let written = self.written(index, id);
        let start = written.lines().take_while(|line| line.trim_end() != "```");
        let digest = if written.is_empty() { String::new() } else { digest_of(start.flat_map(str::split_whitespace)) };
        self.assignment.question(id).is_some() && decision.about.contains(&digest)
    }

    /// Returns the live decisions about a subject, including those about other copies of a file, and about a partner's copy of an answer.
    pub(super) fn decisions_on<'l>(&self, log: &'l Log, subject: &Subject) -> Vec<&'l Decision> {
        let copies = |id: &String| {
            let arrival = self.arrivals.iter().find(|arrival| arrival.id == *id);
            arrival.into_iter().flat_map(|arrival| arrival.copies.iter().cloned())
        };

        match subject {
            Subject::File(id) => copies(id).flat_map(|copy| log.live(&Subject::File(copy))).collect(),
            Subject::Time(id) => copies(id).flat_map(|copy| log.live(&Subject::Time(copy))).collect(),
            Subject::Answer(student, exercise) => {
                let own = || self.submissions_of(student).iter().map(|at| self.answer(Some(*at), exercise));
                let is_shared =
                    |one: &&Decision| one.scope == Some(Scope::Work) && own().any(|work| one.about.contains(work));
                let partners =
                    self.partners(student).into_iter().map(|id| Subject::Answer(id.to_owned(), exercise.clone()));

                let mut all = log.live(subject);
                all.extend(partners.flat_map(|subject| log.live(&subject)).filter(is_shared));
                all.sort_by_key(|decision| &decision.signature.time);
                all
            }
            _ => log.live(subject),
        }
    }

    pub(super) fn rubric(&self, subject: &Subject) -> &Rubric {
        let Subject::Answer(_, id) = subject else { return &[] };
        self.assignment.question(id).map_or(&[], |question| &question.rubric)
    }
}

/// Returns what remains of a concern about an answer when the total is set. The total settles doubts about replays, but hides no
/// person's work. One from `assignment.toml` or an earlier release was final, and stays so.
fn under_total(concern: Concern, total: &Decision) -> Option<Concern> {
    let was_final = total.scope.is_none() || matches!(total.ruling, Ruling::Adjustment(_));
    match concern.matter.topic {
        _ if concern.urgency == Urgency::Warning => Some(concern),
        Topic::Written | Topic::Conflict if !was_final => Some(concern),
        Topic::Written => Some(Concern::warning(
            concern.matter.subject,
            format!("the total of {STUDENTS} was set by hand, and nobody has marked their written answers"),
        )),
        _ => None,
    }
}

/// Returns a warning if the level that a decision has, or whose comment it has, now gives other points.
fn rubric_change(decision: &Decision, subject: &Subject, question: &ExerciseGrade, rubric: &Rubric) -> Option<Concern> {
    let given = decision.ruling.points()?;
    let id = &question.id;
    let warning = if let Some(level) = &decision.level {
        let now = decision.points_by(rubric).filter(|now| *now != given)?;
        format!(
            "{STUDENTS} got {given} for “{}” in `{id}`, and now get {now}, as every mark of that level follows the rubric",
            level.comment
        )
    } else {
        let is_quoted = |words: &str| {
            decision.scope.is_none() && !words.is_empty() && decision.comment.starts_with(&one_line(words))
        };
        let (now, words) = rubric.iter().find(|(points, words)| *points != given && is_quoted(words))?;
        format!(
            "the rubric of `{id}` gives {now} for “{words}”, but the marks of {STUDENTS} are from an earlier release, and keep {given}"
        )
    };
    Some(Concern::warning(subject.clone(), warning))
}
