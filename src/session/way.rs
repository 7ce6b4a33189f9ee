//! Where a learner is in a chapter, and what was done on the way there.

use lab::{Lab, Step, StepKind};

use super::{Session, StepState};

impl Session {
    /// Notes that the learner is at this step now.
    pub fn go_to(&mut self, lab: &Lab, step: &Step) {
        self.last_steps.insert(lab.id.clone(), step.id.clone());
    }

    /// Notes that the lab was set to just before a step: whoever names none means this one until it has passed, whatever was
    /// done in earlier labs. Without a step the lab is where its learner is.
    pub fn set_to(&mut self, lab: &Lab, step: Option<&Step>) {
        // what came true before belongs to a lab that is gone
        self.news.remove(&lab.id);
        match step {
            Some(step) => {
                self.set_to.insert(lab.id.clone(), step.id.clone());
                self.go_to(lab, step);
            }
            None => drop(self.set_to.remove(&lab.id)),
        }
    }

    /// The step that the lab was set to, while it has not passed.
    pub fn is_set_to<'l>(&self, lab: &'l Lab) -> Option<&'l Step> {
        lab.step(self.set_to.get(&lab.id)?)
    }

    /// Notes that the learner has asked about this step. One that is further on than the step that the lab was set to says
    /// that they are past that.
    pub fn turn_to(&mut self, lab: &Lab, step: &Step) {
        if self.is_set_to(lab).is_some_and(|at| step.number > at.number) {
            self.set_to.remove(&lab.id);
        }
        self.go_to(lab, step);
    }

    /// Where the learner is: the step that the lab was set to, or that they dealt with last, while it is open, then the next
    /// open one.
    pub fn current<'l>(&self, lab: &'l Lab) -> Option<&'l Step> {
        if let Some(step) = self.is_set_to(lab) {
            return Some(step);
        }
        let is_open = |step: &&Step| self.is_open(lab, step);
        lab.steps
            .iter()
            .skip(self.last_step(lab).map_or(0, |step| step.number - 1))
            .find(is_open)
            .or_else(|| lab.steps.iter().find(is_open))
    }

    /// Notes how far a step is, where it was open. Demos that only show something, and stand between here and the last
    /// step that is through, were passed by.
    pub fn reach(&mut self, lab: &Lab, step: &Step, state: StepState) {
        let passed = self.passed(lab, step);
        if passed.iter().all(|step| !step.tells() && step.faults().next().is_none()) {
            self.close(lab, passed, StepState::PassedBy);
        }
        if state == StepState::Done && self.is_set_to(lab).is_some_and(|at| at.id == step.id) {
            // what was once done for them they have now done themselves
            self.step_mut(&lab.id, &step.id).state = state;
        }
        self.close(lab, [step], state);
        self.go_to(lab, step);
    }

    /// Notes that a demo was seen to come true. Those between it and the last step that is through were passed by.
    pub fn come_true(&mut self, lab: &Lab, step: &Step) {
        self.close(lab, self.passed(lab, step), StepState::PassedBy);
        self.close(lab, [step], StepState::Done);
        self.go_to(lab, step);
        self.news.insert(lab.id.clone(), step.id.clone());
    }

    /// The demo that has come true since its learner last heard of one.
    pub fn take_news<'l>(&mut self, lab: &'l Lab) -> Option<&'l Step> {
        lab.step(&self.news.remove(&lab.id)?)
    }

    /// Notes that something was broken or mended on the learner's machine, in the words of [`Step::faults`]: the next
    /// step that does the same kind of thing has happened, unless this is a further command of a step that was begun.
    pub fn strike(&mut self, lab: &Lab, action: &str) {
        let verb = |line: &str| line.split(' ').next().map(str::to_owned);
        let is_struck = |step: &Step| self.step(&lab.id, &step.id).struck;
        let same = |step: &&Step| match is_struck(step) {
            true => step.faults().count() > 1 && step.faults().any(|fault| fault == action),
            false => step.faults().any(|fault| verb(fault) == verb(action)),
        };
        let mut ahead = lab.steps.iter().skip(self.last_step(lab).map_or(0, |step| step.number - 1));
        let Some(step) = ahead.find(same).filter(|step| !is_struck(step)) else { return };
        self.step_mut(&lab.id, &step.id).struck = true;
        if !step.tells() {
            self.come_true(lab, step);
        }
    }

    fn is_open(&self, lab: &Lab, step: &Step) -> bool {
        self.step(&lab.id, &step.id).state == StepState::Open
    }

    /// The step that the learner dealt with last.
    pub fn last_step<'l>(&self, lab: &'l Lab) -> Option<&'l Step> {
        lab.step(self.last_steps.get(&lab.id)?)
    }

    /// The open demos between a step and the last one before it that is through, or that the lab was set to.
    fn passed<'l>(&self, lab: &'l Lab, step: &Step) -> Vec<&'l Step> {
        let before = lab.steps.iter().take(step.number - 1).rev();
        let set_to = self.is_set_to(lab).map(|step| &step.id);
        let before = before.take_while(|step| Some(&step.id) != set_to);
        let since = before.take_while(|step| step.kind == StepKind::Exercise || self.is_open(lab, step));
        since.filter(|step| step.kind == StepKind::Demo).collect()
    }

    fn close<'l>(&mut self, lab: &Lab, steps: impl IntoIterator<Item = &'l Step>, state: StepState) {
        for step in steps {
            if self.is_set_to(lab).is_some_and(|at| at.id == step.id) {
                self.set_to.remove(&lab.id);
            }
            let passed_by = self.step(&lab.id, &step.id).state == StepState::PassedBy;
            if self.is_open(lab, step) || passed_by {
                self.step_mut(&lab.id, &step.id).state = state;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::path::Path;

    use super::*;

    /// Demos that a cluster shows (`made`, `more`), that only print (`look`), that break something (`cut`), and an exercise.
    fn lab() -> Lab {
        let demo = |id: &str, line: &str| format!("```console {{step={id}}}\n{line}\n```\n");
        let chapter = ["# T\n".to_owned(), demo("made", "manager1$ make"), demo("look", "manager1$ look")]
            .into_iter()
            .chain([demo("cut", "lab$ swarmlab fault kill worker1"), demo("more", "manager1$ more")])
            .chain(["```exercise {step=task}\nDo it.\n```\n".to_owned()])
            .collect::<String>();
        let check = "[[step.check]]\nkind = \"api\"\npath = \"/services\"\nexpect = { count = 1 }\nwords = \"One.\"\n";
        let text = format!(
            "format_version = 1\ntitle = \"T\"\n[cluster]\nmanagers = 1\nworkers = 1\n[[step]]\nid = \"made\"\n{check}\
             [[step]]\nid = \"look\"\n[[step]]\nid = \"cut\"\n[[step]]\nid = \"more\"\n{check}[[step]]\nid = \"task\"\n\
             kind = \"exercise\"\nhints = [\"h\"]\nsolution = \"s\"\nreset = \"r\"\n{check}"
        );
        lab::parse("c.md", &chapter, "labs/t/lab.toml", &text).unwrap_or_else(|found| panic!("{found:?}"))
    }

    #[test]
    fn the_step_that_a_lab_was_set_to_is_meant_until_it_passes() {
        let (lab, mut session) = (lab(), Session::read(Path::new("/nowhere")).unwrap());
        let step = |id: &str| lab.step(id).unwrap();
        let at = |session: &Session| session.current(&lab).map(|step| step.id.clone()).unwrap_or_default();
        session.reach(&lab, step("task"), StepState::Done);
        session.set_to(&lab, Some(step("made")));
        session.come_true(&lab, step("more"));
        assert_eq!(at(&session), "made", "it is not passed by either");
        session.reach(&lab, step("made"), StepState::Skipped);
        session.set_to(&lab, Some(step("made")));
        session.come_true(&lab, step("more"));
        assert_eq!(at(&session), "made", "whatever else has come true");
        session.turn_to(&lab, step("made"));
        session.reach(&lab, step("made"), StepState::Done);
        assert_eq!((at(&session), session.step("t", "made").state), (String::new(), StepState::Done));
        session.set_to(&lab, Some(step("made")));
        session.turn_to(&lab, step("task"));
        assert!(session.is_set_to(&lab).is_none(), "who asks about a later one is past it");
    }

    #[test]
    fn what_was_jumped_over_is_nobody_s_doing() {
        let (lab, mut session) = (lab(), Session::read(Path::new("/nowhere")).unwrap());
        let states = |session: &Session| ["made", "look", "more"].map(|id| session.step("t", id).state);
        session.come_true(&lab, lab.step("more").unwrap());
        assert_eq!(states(&session), [StepState::PassedBy, StepState::PassedBy, StepState::Done]);
        session.reach(&lab, lab.step("made").unwrap(), StepState::Done);
        assert_eq!(states(&session), [StepState::Done, StepState::PassedBy, StepState::Done]);
    }

    #[test]
    fn naming_a_step_credits_nobody_with_those_before_it() {
        let (lab, mut session) = (lab(), Session::read(Path::new("/nowhere")).unwrap());
        let at = |session: &Session| session.current(&lab).map(|step| step.id.clone()).unwrap_or_default();
        let through = |session: &Session| {
            lab.steps
                .iter()
                .filter(|step| !session.is_open(&lab, step))
                .map(|step| step.id.as_str())
                .collect::<Vec<_>>()
        };
        assert_eq!(at(&session), "made");
        session.go_to(&lab, lab.step("task").unwrap());
        assert_eq!(at(&session), "task", "who asks about a step is there");
        session.reach(&lab, lab.step("task").unwrap(), StepState::Done);
        assert_eq!(
            (through(&session), at(&session)),
            (vec!["task"], "made".to_owned()),
            "what was left out is still open"
        );
        session.reach(&lab, lab.step("made").unwrap(), StepState::Done);
        session.strike(&lab, "partition worker1");
        assert_eq!(at(&session), "look");
        session.strike(&lab, "kill worker2");
        assert_eq!((through(&session), at(&session)), (vec!["made", "look", "cut", "task"], "more".to_owned()));
    }

    #[test]
    fn the_second_machine_that_a_step_switches_off_is_not_taken_for_a_later_step() {
        let kills = |id: &str| {
            format!(
                "```console {{step={id}}}\nlab$ swarmlab fault kill manager1\nlab$ swarmlab fault kill worker1\n```\n"
            )
        };
        let chapter =
            format!("# T\n{}```console {{step=look}}\nmanager1$ look\n```\n{}", kills("dark"), kills("flood"));
        let text = "format_version = 1\ntitle = \"T\"\n[cluster]\nmanagers = 1\nworkers = 1\n\
                    [[step]]\nid = \"dark\"\n[[step]]\nid = \"look\"\n[[step]]\nid = \"flood\"\n";
        let lab = lab::parse("c.md", &chapter, "labs/t/lab.toml", text).unwrap();
        let mut session = Session::read(Path::new("/nowhere")).unwrap();
        session.strike(&lab, "kill manager1");
        session.strike(&lab, "kill worker1");
        assert_eq!(session.current(&lab).unwrap().id, "look");
        session.reach(&lab, lab.step("look").unwrap(), StepState::Done);
        session.strike(&lab, "kill manager1");
        assert_eq!(session.step("t", "flood").state, StepState::Done);
    }
}
