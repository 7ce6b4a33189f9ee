//! Parses an assignment folder into an [`Assignment`], or reports all errors with file and line.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use image_reference::ImageReference;
use lab::table::{Sink, Table, cut, describe};
use lab::{Diagnostic, ID_EXPECTED, Source, StepKind, is_id};
use toml::Spanned;
use toml::de::DeValue;

use super::book::{Book, Provenance};
use super::custom::source_in;
use super::exceptions::{FILE, points};
use super::markdown::{TEXT_DIR, linked_files};
use super::{Assignment, Exceptions, FORMAT_VERSION, Keep, Plan, draws};
use crate::due::{Due, LateRule};
use crate::variant::{self, Choice, Choices};
use crate::{Files, digest, limits, text};

/// The valid keys of each table in `assignment.toml`. The published JSON schema is tested against them.
pub mod keys {
    /// The top-level keys.
    pub const TOP: &[&str] = &[
        "format_version",
        "id",
        "title",
        "text",
        "due",
        "time_zone",
        "late",
        "attempts",
        "keep",
        "hints",
        "hint_costs",
        "show_checks",
        "book",
        "images",
        "roster",
        "group_size",
        "groups",
        "extensions",
        "adjustment",
        "owners",
        "ignore",
        "exercise",
        "question",
        "variant",
        "handout",
        "edition",
        "student",
    ];
    /// The keys of `[late]`.
    pub const LATE: &[&str] = &["grace", "each", "costs", "most", "closes"];
    /// The keys of `[[exercise]]`.
    pub const EXERCISE: &[&str] = &["id", "from", "title", "points", "weights", "read_on", "hidden"];
    /// The keys of a TOML table that defines a placeholder as a range of numbers, such as `port = { from = 8100, to =
    /// 8999 }`.
    pub const NUMBER: &[&str] = &["from", "to"];
}

const DAY: Duration = Duration::from_secs(86_400);

impl Assignment {
    /// Parses an assignment folder. `book` contains the chapters that exercises can be taken from.
    pub fn read(folder: &Files, book: &[Source]) -> Result<Self, Vec<Diagnostic>> {
        match folder.get(Book::FILE) {
            Some(packed) => with_book(folder, None, &Book::unpack(Some(packed)).map_err(|error| vec![error])?),
            None => validated(folder, None, book, &Book::default()),
        }
    }

    /// Returns the ids of the labs that a folder's exercises come from, as far as its `assignment.toml` can be parsed.
    pub fn labs_named_in(folder: &Files) -> Vec<String> {
        let plans = Tasks::of_folder(folder, &mut Vec::new()).into_iter().flat_map(|tasks| tasks.plans);
        plans.map(|plan| plan.lab).collect::<BTreeSet<_>>().into_iter().collect()
    }
}

/// Parses an assignment that keeps a copy of its chapters. The tasks in `frozen` replace those in `folder`.
pub(super) fn with_book(folder: &Files, frozen: Option<&Files>, book: &Book) -> Result<Assignment, Vec<Diagnostic>> {
    let sources: Vec<Source> = book.chapters.keys().filter_map(|id| book.source(id)).collect();
    validated(folder, frozen, &sources, book)
}

fn validated(
    folder: &Files,
    frozen: Option<&Files>,
    book: &[Source],
    copy: &Book,
) -> Result<Assignment, Vec<Diagnostic>> {
    let mut found = Vec::new();
    let read = read(folder, frozen, book, copy, &mut found);
    found.sort_by(|a, b| (&a.file, a.line).cmp(&(&b.file, b.line)));
    found.dedup();
    match read {
        Some(assignment) if found.is_empty() => Ok(assignment),
        _ => Err(found),
    }
}

/// The part of `assignment.toml` that handing out freezes.
struct Tasks {
    id: String,
    choices: Choices,
    images: Vec<String>,
    plans: Vec<Plan>,
    toml: String,
}

impl Tasks {
    fn of_folder(folder: &Files, found: &mut Vec<Diagnostic>) -> Option<Self> {
        let toml = text::decode(FILE, folder.get(FILE).unwrap_or_default()).map_err(|error| found.push(error)).ok()?;
        let mut sink = Sink::new(FILE, &toml, found);
        let document = sink.parse(&toml)?;
        Some(Self::read(&Table::new(FILE, 1, document.get_ref()), &toml, &mut sink))
    }

    fn read(top: &Table<'_, '_>, toml: &str, sink: &mut Sink<'_>) -> Self {
        let mut plans: Vec<Plan> = Vec::new();
        for table in top.tables("exercise", limits::EXERCISES, sink) {
            let Some(plan) = plan(table, sink) else { continue };
            match plans.iter().find(|other| other.id == plan.id) {
                Some(first) => {
                    let text = format!("duplicate exercise `{}` (first defined on line {})", plan.id, first.line);
                    sink.report(plan.line, text, "a unique `id`, because answer sheets refer to exercises by id");
                }
                None => plans.push(plan),
            }
        }

        let id = id(top, sink).unwrap_or_default();
        Self { id, choices: choices(top, sink), images: images(top, sink), plans, toml: toml.to_owned() }
    }

    /// Takes over the keys of each exercise that a teacher can change without a new edition.
    fn with_settings_of(mut self, current: &Self) -> Self {
        for plan in &mut self.plans {
            if let Some(now) = current.plans.iter().find(|now| now.id == plan.id) {
                plan.points = now.points;
                plan.title.clone_from(&now.title);
                plan.read_on.clone_from(&now.read_on);
            }
        }
        self
    }
}

/// Reads the settings from `folder`, and the tasks from `frozen` if there is such a copy. Errors are added to `found`,
/// and the result is valid only if there are none.
fn read(
    folder: &Files,
    frozen: Option<&Files>,
    book: &[Source],
    copy: &Book,
    found: &mut Vec<Diagnostic>,
) -> Option<Assignment> {
    let frozen_tasks = frozen.and_then(|frozen| Tasks::of_folder(frozen, found));
    let task_files = frozen.unwrap_or(folder);

    let Some(bytes) = folder.get(FILE) else {
        found.push(Diagnostic::new(FILE, 1, "no such file", "a folder created by `swarmlab class new`"));
        return None;
    };

    let toml = text::decode(FILE, bytes).map_err(|error| found.push(error)).ok()?;
    let mut sink = Sink::new(FILE, &toml, found);
    let document = sink.parse(&toml)?;
    let top = Table::new(FILE, 1, document.get_ref());
    let handed_out = check_top(&top, &mut sink);

    let current = Tasks::read(&top, &toml, &mut sink);
    let tasks = frozen_tasks.map(|frozen| frozen.with_settings_of(&current)).unwrap_or(current);

    let secret = task_files.get("secret.txt").unwrap_or_default().trim_ascii();
    let mut assignment = Assignment { handed_out, ..settings(&top, &toml, tasks, secret, &mut sink) };
    if !assignment.choices.is_empty() && assignment.secret.len() < 16 {
        let line = top.line_of("variant", &sink);
        sink.report(
            line,
            "[variant] needs a secret, but `secret.txt` is missing or too short",
            "a `secret.txt` file with at least 16 random characters",
        );
    }

    if handed_out {
        assignment.text_files = folder.clone();
        assignment.text_files.keep(|path| path.starts_with(TEXT_DIR));
    } else {
        assignment.text_files = linked_in(folder, &assignment.text, "");
    }

    sources(&mut assignment, task_files, book, copy, found);
    assignment.texts_digest = texts_digest(&assignment);
    assignment.tasks_digest = assignment.digest_tasks();
    if assignment.edition.is_empty() {
        assignment.edition.clone_from(&assignment.texts_digest);
    }

    if found.is_empty() {
        // It's enough to validate one student's version of the assignment. Versions differ only in their placeholder
        // values, and those contain no characters that could cause a syntax error.
        found.extend(assignment.edition_of("").err().into_iter().flatten());
    }
    Some(assignment)
}

/// Checks the format version, and reports unknown and missing keys. Returns whether the file is a handout's.
fn check_top(top: &Table<'_, '_>, sink: &mut Sink<'_>) -> bool {
    top.only(keys::TOP, sink);
    let handed_out = top.flag("handout", sink).unwrap_or(false);
    version(top, handed_out, sink);

    for (key, expected) in [
        ("id", "a short name for sheets and reports, such as `id = \"orchestration-1\"`"),
        ("title", "a title, such as `title = \"Orchestration 1\"`"),
        ("exercise", "at least one [[exercise]]"),
    ] {
        if !top.has(key) {
            top.missing(key, expected, sink);
        }
    }
    handed_out
}

/// Reads the settings into an assignment that has no labs or digests yet.
fn settings(top: &Table<'_, '_>, toml: &str, tasks: Tasks, secret: &[u8], sink: &mut Sink<'_>) -> Assignment {
    let keeps = [("best", Keep::Best), ("last", Keep::Last)];
    let due = due(top, sink);

    Assignment {
        exceptions: Exceptions::read(top, due.as_ref(), &tasks.plans, sink),
        questions: super::Question::read_all(top, &tasks.plans, sink),
        id: tasks.id,
        title: top.text("title", sink).unwrap_or_default(),
        text: top.text("text", sink).unwrap_or_default(),
        due,
        late: top.table("late", sink).and_then(|table| late(&table, sink)),
        attempts: top.integer("attempts", 1..=limits::ATTEMPTS, sink).and_then(|n| u32::try_from(n).ok()),
        keep: top.choice("keep", &keeps, sink).unwrap_or_default(),
        hints: top.flag("hints", sink).unwrap_or(true),
        hint_costs: percent(top, "hint_costs", sink).unwrap_or(0),
        show_checks: top.flag("show_checks", sink).unwrap_or(true),
        book: top.text("book", sink).unwrap_or_default().trim_end_matches('/').to_owned(),
        edition: top.text("edition", sink).unwrap_or_default(),
        handed_out: false,
        student: top.text("student", sink),
        choices: tasks.choices,
        images: tasks.images,
        secret: secret.to_vec(),
        plans: tasks.plans,
        chapters: Book::default(),
        texts_digest: String::new(),
        tasks_digest: String::new(),
        earlier_editions: BTreeMap::new(),
        asked: Default::default(),
        caps_unsolved: false,
        earlier_students: Vec::new(),
        possible_releases: Vec::new(),
        labs: BTreeMap::new(),
        lab_weights: BTreeMap::new(),
        book_digest: String::new(),
        custom_labs: BTreeMap::new(),
        draws: BTreeMap::new(),
        fixtures: BTreeMap::new(),
        linked: Files::new(),
        text_files: Files::new(),
        settings: toml.to_owned(),
        toml: tasks.toml,
    }
}

fn percent(table: &Table<'_, '_>, key: &str, sink: &mut Sink<'_>) -> Option<u32> {
    u32::try_from(table.integer(key, 0..=100, sink)?).ok()
}

fn version(top: &Table<'_, '_>, handed_out: bool, sink: &mut Sink<'_>) {
    let known = FORMAT_VERSION..=if handed_out { Book::HANDOUT_VERSION } else { FORMAT_VERSION };
    if !top.has("format_version") {
        top.missing("format_version", "`format_version = 1` on the first line", sink);
    } else if top.integer("format_version", 0..=i64::MAX, sink).is_some_and(|version| !known.contains(&version)) {
        let line = top.line_of("format_version", sink);
        let text = "unsupported `format_version`";
        sink.report(
            line,
            text,
            "`format_version = 1`; if this file was written for a newer swarmlab, upgrade swarmlab",
        );
    }
}

fn images(top: &Table<'_, '_>, sink: &mut Sink<'_>) -> Vec<String> {
    let images = top.texts("images", limits::IMAGES, sink).unwrap_or_default();
    for image in images.iter().filter(|image| !image.parse::<ImageReference>().is_ok_and(|name| name.digest.is_some()))
    {
        let expected = "`NAME:TAG@sha256:DIGEST`, as `swarmlab image pull NAME:TAG` prints it, so that everyone gets the same image";
        sink.report(top.line_of("images", sink), format!("`{}` in `images`", cut(image)), expected);
    }
    images
}

fn id(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<String> {
    let id = table.text("id", sink)?;
    if !is_id(&id) {
        sink.report(table.line_of("id", sink), format!("`id = \"{}\"` in {}", cut(&id), table.name), ID_EXPECTED);
        return None;
    }
    Some(id)
}

fn due(top: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<Due> {
    let zone = top.text("time_zone", sink);
    let value = top.raw("due")?;
    let text = match value.get_ref() {
        DeValue::Datetime(moment) => moment.to_string(),
        DeValue::String(text) => text.to_string(),
        other => describe(other),
    };
    Due::parse(&text, zone.as_deref()).map_err(|expected| top.wrong("due", value, &expected.to_string(), sink)).ok()
}

fn late(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<LateRule> {
    table.only(keys::LATE, sink);
    Some(LateRule {
        grace: table.duration("grace", 365 * DAY, sink).unwrap_or_default(),
        each: table.duration("each", 365 * DAY, sink).unwrap_or(DAY),
        costs: percent(table, "costs", sink).unwrap_or(0),
        most: percent(table, "most", sink).unwrap_or(100),
        closes: table.duration("closes", 365 * DAY, sink),
    })
}

/// Parses `[variant]`, with entries such as `shop = ["teapot", "kettle"]` or `port = { from = 8100, to = 8999 }`.
fn choices(top: &Table<'_, '_>, sink: &mut Sink<'_>) -> Choices {
    let Some(table) = top.table("variant", sink) else { return Choices::new() };
    let mut choices = Choices::new();
    for (name, value) in table.entries() {
        let line = sink.line(value.span().start);
        if !variant::is_name(name) || choices.len() == limits::CHOICES {
            sink.report(
                line,
                format!("invalid placeholder `{}`", cut(name)),
                "lowercase letters, digits and `_`, such as `shop_port`",
            );
            continue;
        }

        let is_list = value.get_ref().as_array().is_some();
        let choice = if is_list { one_of(&table, name, line, sink) } else { number_range(&table, name, line, sink) };
        if let Some(choice) = choice {
            choices.insert(name.to_owned(), choice);
        }
    }
    choices
}

/// Parses a placeholder that is a list of strings.
fn one_of(table: &Table<'_, '_>, name: &str, line: usize, sink: &mut Sink<'_>) -> Option<Choice> {
    let texts = table.texts(name, limits::CHOICES, sink).unwrap_or_default();
    if texts.is_empty() || !texts.iter().all(|text| is_valid_value(text)) {
        let expected = "strings of letters, digits, spaces and `._:/,=+-`";
        sink.report(line, format!("invalid values for `{name}`"), expected);
        return None;
    }
    Some(Choice::OneOf(texts))
}

fn is_valid_value(text: &str) -> bool {
    // These characters need no escaping in a command, in Markdown or in TOML.
    let plain = |c: char| c.is_alphanumeric() || " ._:/,=+-".contains(c);
    text.chars().all(plain) && text.chars().count() <= limits::VALUE_CHARS
}

/// Parses a placeholder that is a range of numbers.
fn number_range(table: &Table<'_, '_>, name: &str, line: usize, sink: &mut Sink<'_>) -> Option<Choice> {
    let range = table.table(name, sink)?;
    range.only(keys::NUMBER, sink);

    let i32_range = i64::from(i32::MIN)..=i64::from(i32::MAX);
    let from = range.integer("from", i32_range.clone(), sink);
    let to = range.integer("to", i32_range, sink);
    let Some((from, to)) = from.zip(to) else {
        sink.report(line, format!("invalid range for `{name}`"), "{ from = 8100, to = 8999 }");
        return None;
    };

    if from > to {
        sink.report(
            line,
            format!("`{name}` has an empty range, from {from} to {to}"),
            "a `from` that is not greater than `to`",
        );
        return None;
    }
    Some(Choice::Number { from, to })
}

fn plan(mut table: Table<'_, '_>, sink: &mut Sink<'_>) -> Option<Plan> {
    let from_expected = "a chapter and the id of an exercise in it, such as `from = \"chapter-3/scale\"`";
    if !table.has("from") {
        table.missing("from", from_expected, sink);
        return None;
    }

    let from = table.text("from", sink)?;
    let Some((lab, step)) = from.split_once('/').filter(|(lab, step)| is_id(lab) && is_id(step)) else {
        sink.report(table.line_of("from", sink), format!("`from = \"{}\"`", cut(&from)), from_expected);
        return None;
    };

    let id = if table.has("id") { id(&table, sink)? } else { step.to_owned() };
    table.name = format!("[[exercise]] `{id}`");
    table.only(keys::EXERCISE, sink);

    let weights = weights(&table, sink);
    Some(Plan {
        lab: lab.to_owned(),
        step: step.to_owned(),
        title: table.text("title", sink),
        points: points(&table, sink),
        weights,
        read_on: table.text("read_on", sink),
        line: table.line,
        id,
    })
}

fn weights(table: &Table<'_, '_>, sink: &mut Sink<'_>) -> Option<Vec<u32>> {
    let value = table.raw("weights")?;
    let list: Option<Vec<u32>> = value.get_ref().as_array().and_then(|list| list.iter().map(weight).collect());
    if !list.as_ref().is_some_and(|list| list.iter().any(|weight| *weight > 0)) {
        table.wrong("weights", value, "a list with a whole number for each check, such as `weights = [2, 1]`", sink);
    }
    list
}

fn weight(entry: &Spanned<DeValue<'_>>) -> Option<u32> {
    let integer = entry.get_ref().as_integer()?;
    let number = i64::from_str_radix(integer.as_str(), integer.radix()).ok()?;
    u32::try_from(number).ok().filter(|_| number <= limits::WEIGHT)
}

/// Finds the lab of each exercise. A custom lab takes precedence over a chapter of the book with the same id.
fn sources(assignment: &mut Assignment, folder: &Files, book: &[Source], copy: &Book, found: &mut Vec<Diagnostic>) {
    for plan in assignment.plans.clone() {
        if assignment.labs.contains_key(&plan.lab) || assignment.custom_labs.contains_key(&plan.lab) {
            continue;
        }

        if let Some(custom) = source_in(folder, &format!("exercises/{}", plan.lab), &plan.lab) {
            match custom {
                Ok(source) => {
                    let lab = copy.set_up.get(&plan.lab).cloned().unwrap_or(source.lab);
                    add_custom_lab(assignment, Source { lab, ..source }, folder, found);
                }
                Err(errors) => found.extend(errors),
            }
        } else if let Some(draws) = draws::read(folder, &plan.lab, &assignment.choices) {
            let draws = draws.map_err(|errors| found.extend(errors)).unwrap_or_default();
            draws.values().for_each(|source| add_custom_lab(assignment, source.clone(), folder, found));
            assignment.draws.insert(plan.lab, draws);
        } else if let Some(source) = book.iter().find(|source| source.id == plan.lab) {
            add_chapter(assignment, source, copy, found);
        } else {
            let text =
                format!("the book has no chapter `{}`, and there is no folder `exercises/{}`", plan.lab, plan.lab);
            let diagnostic =
                Diagnostic::new(FILE, plan.line, text, "a chapter of the book, or the folder of a custom exercise");
            found.push(diagnostic.did_you_mean(&plan.lab, book.iter().map(|source| source.id.as_str())));
        }
    }

    unknown_placeholders(FILE, &assignment.toml, &assignment.choices, found);
}

fn add_custom_lab(assignment: &mut Assignment, source: Source, folder: &Files, found: &mut Vec<Diagnostic>) {
    unknown_placeholders(&source.chapter_path, &source.chapter, &assignment.choices, found);
    unknown_placeholders(&source.lab_path, &source.lab, &assignment.choices, found);

    assignment.fixtures.insert(source.id.clone(), folder.below(&format!("exercises/{}/fixtures", source.id)));
    for (path, content) in linked_in(folder, &source.chapter, &format!("exercises/{}", source.id)).iter() {
        assignment.linked.raw(path, content);
    }
    assignment.custom_labs.insert(source.id.clone(), source);
}

fn linked_in(folder: &Files, text: &str, dir: &str) -> Files {
    linked_files(text, dir, &mut |path| folder.get(path).map(<[u8]>::to_vec))
}

/// Parses a chapter of the book, and keeps its files if `copy` has them.
fn add_chapter(assignment: &mut Assignment, source: &Source, copy: &Book, found: &mut Vec<Diagnostic>) {
    let chapter = copy.chapters.get(&source.id);
    assignment.chapters.chapters.extend(chapter.map(|chapter| (source.id.clone(), chapter.clone())));

    // The chapters of earlier releases lack their example answers, as handouts do.
    let is_abridged = chapter.is_some_and(|chapter| matches!(chapter.provenance, Provenance::Release(_)));
    match source.parse(assignment.handed_out || is_abridged) {
        Ok(lab) => {
            let parts = [&assignment.book_digest, &source.chapter, &source.lab].map(|text| text.as_bytes());
            assignment.book_digest = digest::hex(&parts);
            assignment.labs.insert(source.id.clone(), Arc::new(lab));
            assignment.lab_weights.insert(source.id.clone(), source.weights());
        }
        Err(diagnostics) => found.extend(diagnostics),
    }
}

fn unknown_placeholders(path: &str, text: &str, choices: &Choices, found: &mut Vec<Diagnostic>) {
    for (name, line) in variant::placeholders(text) {
        if !choices.contains_key(name) {
            let expected = "a placeholder defined under [variant] in assignment.toml";
            let diagnostic = Diagnostic::new(path, line, format!("undefined placeholder `@{name}@`"), expected);
            found.push(diagnostic.did_you_mean(name, choices.keys().map(String::as_str)));
        }
    }
}

/// Returns a digest of what students see: the ids, the instructions and the possible placeholder values. Releases up to
/// 0.2.0 named their editions with it, so it must not change.
fn texts_digest(assignment: &Assignment) -> String {
    let mut parts = vec![assignment.id.clone(), format!("{:?}", assignment.choices)];
    for plan in &assignment.plans {
        parts.push(format!("{} {}/{}", plan.id, plan.lab, plan.step));
        if let Some(step) = assignment.labs.get(&plan.lab).and_then(|lab| lab.step(&plan.step)) {
            parts.push(step.task.clone());
        } else if let Some(source) = assignment.custom_labs.get(&plan.lab) {
            parts.push(source.chapter.clone());
        }
    }
    let parts: Vec<&[u8]> = parts.iter().chain(&assignment.images).map(String::as_bytes).collect();
    digest::short(&parts)
}

/// Returns an error if the step doesn't exist or isn't an exercise.
pub(super) fn validate_step(plan: &Plan, lab: &lab::Lab) -> Option<Diagnostic> {
    let exercises = || lab.steps.iter().filter(|step| step.kind == StepKind::Exercise).map(|step| step.id.as_str());
    let found = match lab.step(&plan.step) {
        Some(step) if step.kind == StepKind::Exercise => return None,
        Some(_) => {
            format!("`{}/{}` is a demo, not an exercise, so students have nothing to answer", plan.lab, plan.step)
        }
        None => format!("no exercise `{}` in `{}`", plan.step, plan.lab),
    };
    let all = exercises().map(|id| format!("`{id}`")).collect::<Vec<_>>().join(", ");
    Some(Diagnostic::new(FILE, plan.line, found, format!("one of {all}")).did_you_mean(&plan.step, exercises()))
}
