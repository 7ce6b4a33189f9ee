//! What a seed decides: the layout, the placeholders' values, where each cause strikes, and the oddities.

use classroom::variant::{self, Values};
use lab::Diagnostic;
use toml::{Table, Value};

use crate::code::{self, Code, Level};
use crate::format::{Cause, Choice, Layout, Oddity};
use crate::library::Library;

/// How many oddities an incident of level 2 has.
const ODDITIES: usize = 3;
/// How deeply placeholders may be defined by others.
const MAX_NESTING: usize = 3;

/// The choices of one incident, as one of its causes sees them.
#[derive(Clone)]
pub(crate) struct Draw<'l> {
    pub code: Code,
    pub layout: &'l Layout,
    pub values: Values,
}

impl Library {
    /// Draws the layout and the values for an incident with these causes.
    pub(crate) fn draw(&self, code: Code, causes: &[&Cause]) -> Result<Draw<'_>, Diagnostic> {
        let suits = |layout: &&Layout| {
            causes.iter().all(|cause| cause.layouts.is_empty() || cause.layouts.contains(&layout.name))
        };
        let layouts: Vec<&Layout> = self.application.layouts.iter().filter(suits).collect();
        let Some(&layout) = pick(code, "layout", &layouts) else {
            let found = "`hides` names a cause that has no layout in common with this one";
            return Err(Diagnostic::new(&self.path_of(causes[0]), 1, found, "causes that can occur together"));
        };

        let choices =
            self.application.values.iter().chain(&layout.values).map(|(name, choice)| (name.clone(), choice.into()));
        let mut draw =
            Draw { code, layout, values: variant::draw(&choices.collect(), &code.seed.to_be_bytes(), "", "") };
        draw.values.insert("nodes".to_owned(), draw.nodes().join(" "));
        Ok(draw)
    }

    pub(crate) fn oddities_of(&self, code: Code) -> Vec<&Oddity> {
        let mut oddities = Vec::from_iter(self.oddities.iter().filter(|_| code.level() == Level::Noisy));
        oddities.sort_by_cached_key(|oddity| code::hash(&format!("{} {}", code.seed, oddity.name)));
        oddities.truncate(ODDITIES);
        oddities
    }

    /// Returns a code of level 1 for each of a cause's places. Their seeds follow `first_seed`, and differ between causes.
    pub(crate) fn placements(&self, cause: &Cause, first_seed: u64) -> Vec<Code> {
        let first_seed = first_seed.wrapping_add(code::hash(&cause.name) % u64::from(code::SEEDS));
        let codes =
            (0..u64::from(code::SEEDS)).map(|step| Code::single(first_seed.wrapping_add(step), cause.number, false));

        let with_place = |index| codes.clone().find(|code| place_index(*code, cause) == index);
        (0..cause.places.len().max(1)).filter_map(with_place).collect()
    }
}

fn place_index(code: Code, cause: &Cause) -> usize {
    index(code, &format!("place of {}", cause.number), cause.places.len().max(1))
}

fn pick<'t, T>(code: Code, what: &str, candidates: &'t [T]) -> Option<&'t T> {
    candidates.get(index(code, what, candidates.len().max(1)))
}

fn index(code: Code, what: &str, count: usize) -> usize {
    (code::hash(&format!("{} {what}", code.seed)) % count as u64) as usize
}

impl From<&Choice> for variant::Choice {
    fn from(choice: &Choice) -> Self {
        match choice {
            Choice::Fixed(text) => Self::OneOf(vec![text.clone()]),
            Choice::OneOf(texts) => Self::OneOf(texts.clone()),
            Choice::Number { from, to } => Self::Number { from: (*from).into(), to: (*to).into() },
        }
    }
}

impl Draw<'_> {
    /// Adds the `place` at which `cause` strikes.
    pub fn for_cause(&self, cause: &Cause) -> Self {
        let mut draw = self.clone();
        draw.values
            .extend(cause.places.get(place_index(self.code, cause)).map(|place| ("place".to_owned(), place.clone())));
        draw
    }

    /// Returns the nodes' names, managers first.
    pub fn nodes(&self) -> Vec<String> {
        let count = |key: &str, default| self.layout.cluster.get(key).and_then(Value::as_integer).unwrap_or(default);
        let managers = (1..=count("managers", 1).min(lab::limits::MANAGERS)).map(|number| format!("manager{number}"));
        managers
            .chain((1..=count("workers", 0).min(lab::limits::WORKERS)).map(|number| format!("worker{number}")))
            .collect()
    }

    /// Replaces the placeholders in a text, and those in their values.
    pub fn fill(&self, text: &str) -> String {
        let mut text = text.to_owned();
        for _ in 0..MAX_NESTING {
            if text.contains('@') {
                text = variant::fill(&text, &self.values);
            }
        }
        text
    }

    /// Fills in a check. A text that is only the placeholder of a number becomes that number.
    pub fn fill_table(&self, table: &Table) -> Table {
        table.iter().map(|(key, value)| (key.clone(), self.fill_value(value))).collect()
    }

    fn fill_value(&self, value: &Value) -> Value {
        match value {
            Value::String(text) => {
                let filled = self.fill(text);
                let number = filled.parse::<i64>().ok().filter(|_| filled != *text);
                number.map_or_else(|| filled.into(), Value::from)
            }
            Value::Array(items) => Value::Array(items.iter().map(|item| self.fill_value(item)).collect()),
            Value::Table(table) => self.fill_table(table).into(),
            other => other.clone(),
        }
    }
}
