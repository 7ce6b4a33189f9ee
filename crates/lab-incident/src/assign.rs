//! Makes an assignment's exercises from incidents: for each area, every incident that a student may draw.

use classroom::assignment::Drawn;
use classroom::variant::{Choice, Choices};
use lab::Diagnostic;

use crate::code::{Code, Level};
use crate::compose::{Audience, EXERCISE};
use crate::format::{self, Cause};
use crate::library::Library;

/// The most draws of one exercise. An assignment has a limit on its files.
const MAX_DRAWS: usize = 12;

impl Library {
    /// Returns the exercise `id` for one area and level, which has no draws if no cause fits. `seed` chooses the layouts, and the
    /// draws if there are too many.
    ///
    /// The labs keep the application's own placeholders, which [`Drawn::choices`] lists, so that each student has other names.
    ///
    /// # Errors
    /// Fails if a cause doesn't make a valid lab.
    pub fn assign(&self, id: &str, area: &str, level: Level, seed: u64) -> Result<Drawn, Vec<Diagnostic>> {
        let is_gradable = |cause: &Cause| cause.not_for_classes.is_none();
        let fits = |cause: &Cause| cause.area == area && is_gradable(cause);

        // Each cause gets one place, so that all are equally likely.
        let seeds = (0..).map(|step| seed.wrapping_add(step));
        let mut codes: Vec<Code> = match level {
            Level::Layered => {
                let pairs = self.pairs().filter(|(front, hidden)| fits(front) && is_gradable(hidden));
                pairs.zip(seeds).map(|((front, hidden), seed)| Code::pair(seed, front.number, hidden.number)).collect()
            }
            _ => {
                let causes = self.causes.iter().filter(|cause| fits(cause));
                causes.zip(seeds).map(|(cause, seed)| Code::single(seed, cause.number, level == Level::Noisy)).collect()
            }
        };
        codes.sort_by_cached_key(Code::to_string);
        codes.truncate(MAX_DRAWS);

        let draw = |code| {
            let incident = self.compose(code, Audience::Class)?;
            let causes = Vec::from_iter(incident.explanations.iter().map(|explanation| explanation.cause.as_str()));
            Ok((causes.join("+"), incident.lab(id)))
        };
        let labs = codes.into_iter().map(draw).collect::<Result<_, Vec<Diagnostic>>>()?;
        Ok(Drawn::new(id, EXERCISE, labs, self.personal_choices()))
    }

    /// Returns the placeholders that an assignment fills in for each student.
    pub(crate) fn personal_choices(&self) -> Choices {
        let is_for_layout = |name: &String| self.application.layouts.iter().any(|one| one.values.contains_key(name));
        let varying = self
            .application
            .values
            .iter()
            .filter(|(name, choice)| !matches!(choice, format::Choice::Fixed(_)) && !is_for_layout(name));
        varying.map(|(name, choice)| (name.clone(), Choice::from(choice))).collect()
    }
}
