//! Lists what has to be tried to prove that incidents are judged rightly. `lab_runner::incidents` runs each in a fresh cluster.

use lab::{Command, Diagnostic};

use crate::code::Code;
use crate::command::resolve;
use crate::compose::Audience;
use crate::format::{Answer, Cause};
use crate::library::Library;

/// What a trial has to show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expectation {
    /// Without the causes' set-up, the application's checks pass.
    Healthy,
    /// The evidence is there, the symptom lasts, and the checks fail.
    Lasts,
    /// The checks pass, and do so again after the application has been renewed.
    Passes,
    /// The checks fail.
    Fails,
}

/// One answer to one incident.
#[derive(Debug, Clone)]
pub struct Trial {
    /// The incident.
    pub code: Code,
    /// Its causes and place, such as `port-closed at worker2`.
    pub incident: String,
    /// The kind of trial and the answer's name, such as `blind: reboot`.
    pub name: String,
    /// What has to happen.
    pub expectation: Expectation,
    /// The answer.
    pub commands: Vec<Command>,
    /// The commands that replace the tasks and deploy again.
    pub renewal: Vec<Command>,
}

impl Library {
    /// Composes an incident for each cause, place and pair, and returns the errors in those labs.
    pub fn validate(&self) -> Vec<Diagnostic> {
        let codes = self
            .causes
            .iter()
            .flat_map(|cause| self.placements(cause, 0))
            .map(|code| Code::single(code.seed.into(), code.cause, true));
        let codes = codes.chain(self.pairs().map(|(front, hidden)| Code::pair(0, front.number, hidden.number)));

        let mut found: Vec<Diagnostic> =
            codes.filter_map(|code| self.compose(code, Audience::Learner).err()).flatten().collect();
        found.dedup();
        found
    }

    /// Returns the trials of every cause in each of its places, and of every pair. `seed` varies the layouts and names.
    pub fn proof(&self, seed: u64) -> Vec<Trial> {
        let single = self.causes.iter().flat_map(|cause| self.placements(cause, seed));
        let paired = self
            .pairs()
            .zip(0..)
            .map(|((front, hidden), step)| Code::pair(seed.wrapping_add(step), front.number, hidden.number));
        single.chain(paired).flat_map(|code| self.trials(code)).collect()
    }

    /// Returns the trials of one incident, or none if the library lacks its causes.
    pub fn trials(&self, code: Code) -> Vec<Trial> {
        let causes = self.causes_of(code).unwrap_or_default();
        let Some(draw) = causes.first().and_then(|_| self.draw(code, &causes).ok()) else { return Vec::new() };

        let label = |cause: &&Cause| match draw.for_cause(cause).values.get("place") {
            Some(place) => format!("{} at {}", cause.name, draw.fill(place)),
            None => cause.name.clone(),
        };
        let incident = causes.iter().map(label).collect::<Vec<_>>().join(", hiding ");
        let renewal = resolve(&self.application.renew, &draw);
        let trial = |code, name, expectation, commands| Trial {
            code,
            incident: incident.clone(),
            name,
            expectation,
            commands,
            renewal: renewal.clone(),
        };
        let commands_of = |cause: &Cause, answer: &Answer| resolve(&answer.run, &draw.for_cause(cause));

        let mut trials = vec![trial(code, "nothing".to_owned(), Expectation::Lasts, Vec::new())];
        if let [front, hidden] = causes[..] {
            let [first, second] = [front, hidden].map(|cause| commands_of(cause, &cause.repairs[0]));
            trials.push(trial(code, "wrong: only the first repair".to_owned(), Expectation::Fails, first.clone()));
            trials.push(trial(code, "repair: both".to_owned(), Expectation::Passes, [first, second].concat()));
            return trials;
        }

        // The oddities must be harmless, so they are there wherever the checks have to pass.
        let cause = causes[0];
        let noisy = Code::single(code.seed.into(), code.cause, true);
        trials.push(trial(noisy, "healthy".to_owned(), Expectation::Healthy, resolve(&self.application.start, &draw)));
        for (answer, code) in cause.repairs.iter().zip([code, noisy].into_iter().cycle()) {
            trials.push(trial(
                code,
                format!("repair: {}", answer.name),
                Expectation::Passes,
                commands_of(cause, answer),
            ));
        }
        for answer in &cause.wrong {
            trials.push(trial(code, format!("wrong: {}", answer.name), Expectation::Fails, commands_of(cause, answer)));
        }
        // Whether a cure works may depend on chance, such as the order of the reboots. It counts as a cure in any case.
        for recipe in self.application.blind.iter().filter(|recipe| !cause.cured_by.contains(&recipe.name)) {
            trials.push(trial(code, format!("blind: {}", recipe.name), Expectation::Fails, commands_of(cause, recipe)));
        }
        trials
    }

    /// Reports each blind recipe that cures more than a fifth of the causes. In a library of fewer than ten, it may cure two.
    pub fn easy_recipes(&self) -> Vec<Diagnostic> {
        let limit = (self.causes.len() / 5).max(2);
        let too_easy = |recipe: &Answer| {
            let cured = self.causes.iter().filter(|cause| cause.cured_by.contains(&recipe.name)).count();
            let found = format!("the blind recipe `{}` cures {cured} of the {} causes", recipe.name, self.causes.len());
            (cured > limit).then(|| Diagnostic::new(&self.application_path(), 1, found, format!("at most {limit}")))
        };
        self.application.blind.iter().filter_map(too_easy).collect()
    }
}
