//! A book's application with its causes and oddities, and the rules that hold between those files.

use lab::Diagnostic;

use crate::code::{self, Code, CodeError};
use crate::format::{self, Application, Cause, Choice, Oddity, Symptom};

/// The file that describes the application.
pub const APPLICATION: &str = "application.toml";
const MAX_ODDITIES: usize = 100;
/// The most places of one cause. The proof tries each.
const MAX_PLACES: usize = 10;

/// Everything that incidents are composed from.
#[derive(Debug, Clone)]
pub struct Library {
    /// What diagnostics put before a file's path.
    root: String,
    pub(crate) application: Application,
    pub(crate) causes: Vec<Cause>,
    pub(crate) oddities: Vec<Oddity>,
}

impl Library {
    /// Reads the files of the directory `root`, each given as its relative path and its text. Other files are ignored.
    ///
    /// # Errors
    /// Returns the first error in each file, or else those between the files. [`Self::validate`] finds the rest.
    pub fn read<'f>(root: &str, files: impl IntoIterator<Item = (&'f str, &'f str)>) -> Result<Self, Vec<Diagnostic>> {
        let mut application = None;
        let mut causes = Vec::new();
        let mut oddities = Vec::new();
        let mut found = Vec::new();

        for (path, text) in files {
            let shown = format!("{root}/{path}");
            let named = path.strip_suffix(".toml").and_then(|stem| stem.split_once('/'));
            let read = match named.filter(|(_, name)| !name.starts_with('.')) {
                Some(("causes", name)) => {
                    format::parse(&shown, text).map(|cause| causes.push(Cause::named(name, cause)))
                }
                Some(("oddities", name)) => format::parse(&shown, text).map(|mut oddity: Oddity| {
                    name.clone_into(&mut oddity.name);
                    oddities.push(oddity);
                }),
                _ if path == APPLICATION => format::parse(&shown, text).map(|parsed| application = Some(parsed)),
                _ => Ok(()),
            };
            found.extend(read.err());
        }

        let Some(application) = application.filter(|_| found.is_empty()) else {
            let missing =
                || Diagnostic::new(&format!("{root}/{APPLICATION}"), 1, "the file is missing", "an application");
            return Err(if found.is_empty() { vec![missing()] } else { found });
        };
        causes.sort_by_key(|cause| cause.number);

        let library = Self { root: root.to_owned(), application, causes, oddities };
        let found = library.inconsistencies();
        if found.is_empty() { Ok(library) } else { Err(found) }
    }

    /// Returns the causes, by their numbers.
    pub fn causes(&self) -> &[Cause] {
        &self.causes
    }

    /// Returns the areas, in the order of their first causes.
    pub fn areas(&self) -> Vec<&str> {
        let mut areas = Vec::new();
        for cause in &self.causes {
            if !areas.contains(&cause.area.as_str()) {
                areas.push(&cause.area);
            }
        }
        areas
    }

    /// Returns the features that every incident needs.
    pub fn requires(&self) -> &[String] {
        &self.application.requires
    }

    /// Returns a code's causes, in the order in which a learner meets them.
    ///
    /// # Errors
    /// Fails if this library has no such cause or pair.
    pub fn causes_of(&self, code: Code) -> Result<Vec<&Cause>, CodeError> {
        let find = |number| self.causes.iter().find(|cause| cause.number == number);
        let causes: Vec<&Cause> = code.numbers().map(find).collect::<Option<_>>().ok_or(CodeError::Mistyped)?;
        match causes[..] {
            [front, hidden] if !front.may_hide(hidden) => Err(CodeError::Mistyped),
            _ => Ok(causes),
        }
    }

    /// Returns each cause with one that it may hide.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = (&Cause, &Cause)> {
        let hidden_by = |front| {
            self.causes.iter().filter(move |other| Cause::may_hide(front, other)).map(move |other| (front, other))
        };
        self.causes.iter().flat_map(hidden_by)
    }

    pub(crate) fn path_of(&self, cause: &Cause) -> String {
        format!("{}/causes/{}.toml", self.root, cause.name)
    }

    pub(crate) fn application_path(&self) -> String {
        format!("{}/{APPLICATION}", self.root)
    }

    fn inconsistencies(&self) -> Vec<Diagnostic> {
        let mut found = Vec::new();
        let mut report =
            |text: &str, expected: &str| found.push(Diagnostic::new(&self.application_path(), 1, text, expected));

        let layouts = &self.application.layouts;
        if layouts.is_empty() || self.causes.is_empty() {
            report("there is no layout or no cause", "a [[layout]], and a file in the directory `causes`");
        }
        if self.oddities.len() > MAX_ODDITIES {
            report("there are too many oddities", &format!("at most {MAX_ODDITIES}"));
        }
        for (name, choice) in self.application.values.iter().chain(layouts.iter().flat_map(|layout| &layout.values)) {
            if matches!(choice, Choice::OneOf(list) if list.is_empty())
                || matches!(choice, Choice::Number { from, to } if from > to)
            {
                report(&format!("the placeholder `{name}` has no value"), "a list or a range that isn't empty");
            }
        }

        self.causes.iter().for_each(|cause| self.check_cause(cause, &mut found));
        found
    }

    fn check_cause(&self, cause: &Cause, found: &mut Vec<Diagnostic>) {
        let error = |text: String, expected: &str| Diagnostic::new(&self.path_of(cause), 1, text, expected);
        let unknown = |key: &str, names: &[String], known: Vec<&str>| {
            let strangers = names.iter().filter(|name| !known.contains(&name.as_str()));
            let expected = format!("one of {}", known.join(", "));
            Vec::from_iter(
                strangers
                    .map(|name| error(format!("`{key}` names `{name}`"), &expected).did_you_mean(name, known.clone())),
            )
        };

        let twin = self.causes.iter().find(|other| other.number == cause.number && other.name != cause.name);
        if !code::NUMBERS.contains(&cause.number) || twin.is_some() {
            found.push(error(format!("`number = {}`", cause.number), "a number from 1 to 254 that no other cause has"));
        }
        if !lab::is_id(&cause.name) || !lab::is_id(&cause.area) {
            found.push(error("the file's name or the `area` is invalid".to_owned(), lab::ID_EXPECTED));
        }
        if cause.repairs.is_empty() || cause.evidence.is_empty() || cause.places.len() > MAX_PLACES {
            let expected = format!("a [[repair]], an [[evidence]], and at most {MAX_PLACES} places");
            found.push(error("the cause is incomplete or too large".to_owned(), &expected));
        }

        let application = &self.application;
        let others = self.causes.iter().filter(|other| other.name != cause.name);
        found.extend(unknown(
            "layouts",
            &cause.layouts,
            application.layouts.iter().map(|layout| &*layout.name).collect(),
        ));
        found.extend(unknown(
            "cured_by",
            &cause.cured_by,
            application.blind.iter().map(|recipe| &*recipe.name).collect(),
        ));
        found.extend(unknown("hides", &cause.hides, others.map(|other| &*other.name).collect()));
        if let Symptom::Named(name) = &cause.symptom {
            found.extend(unknown(
                "symptom",
                core::slice::from_ref(name),
                application.symptoms.keys().map(String::as_str).collect(),
            ));
        }
    }
}

impl Cause {
    fn named(name: &str, mut cause: Self) -> Self {
        name.clone_into(&mut cause.name);
        cause
    }

    pub(crate) fn may_hide(&self, other: &Self) -> bool {
        self.hides.contains(&other.name)
    }
}
