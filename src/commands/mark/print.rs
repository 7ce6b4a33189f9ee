//! Prints what the marking page shows.

use std::path::Path;

use classroom::marking::Decision;
use classroom::report::published::{self, Difference, Remedy};
use lab::{Status, count};
use lab_cluster::host_command::Format;
use lab_runner::error::CliError;
use lab_teach::grader::reports::{Published, Written};
use lab_teach::marking::view::{Attachment, Entry, File, Item};
use serde_json::json;

pub fn queue(queue: &[Entry], format: Format) -> Result<(), CliError> {
    if matches!(format, Format::Json) {
        return json(&json!({ "format_version": 1, "queue": queue }));
    }

    let width = queue.iter().map(|entry| entry.item.chars().count()).max().unwrap_or(0);
    for Entry { item, who, why, .. } in queue {
        say!("{}", printable(&format!("{item:width$}  {who}: {why}")));
    }
    if queue.is_empty() {
        say!("Nothing needs you.");
    }
    Ok(())
}

pub fn files(files: &[File], format: Format) -> Result<(), CliError> {
    if matches!(format, Format::Json) {
        return json(&json!({ "format_version": 1, "files": files }));
    }
    files.iter().for_each(|file| say!("{}", printable(&file_line(file))));
    Ok(())
}

pub fn item(item: &Item, format: Format) -> Result<(), CliError> {
    if matches!(format, Format::Json) {
        return json(&json!({ "format_version": 1, "item": item }));
    }

    let points = item.points.map(|points| format!(", {points} of {} points", item.most)).unwrap_or_default();
    say!("{}", printable(&format!("{}: {}{points}", item.item, item.who)));
    section("Open", &item.why);
    section("Accepting it", item.why.as_ref().filter(|_| item.can_accept).map(|_| &item.accepting));
    section("Partners", &item.partners);
    section("Task", [&item.task]);
    section("Answer", [&item.answer]);
    section("Replay", item.replay.iter().flat_map(|(command, output)| [command, output]));

    let checks = item.checks.iter().map(|check| match check.status {
        Status::Pass => format!("✓ {}", check.words),
        _ => format!("✗ {}\n    wanted  {}\n    found   {}", check.words, check.expected, check.seen),
    });
    section("Checks", checks);
    section("Message", [&item.message]);
    for Attachment { path, bytes, text, .. } in
        item.handed_in.iter().filter(|file| !file.is_sheet || item.kind == "file")
    {
        let download = format!("{}; the marking page offers it for download", count(*bytes, "byte"));
        section(&printable(&format!("Handed in: {path}")), [text.as_ref().unwrap_or(&download)]);
    }
    section("Notes", &item.notes);
    section("Rubric and earlier comments", item.presets.iter().map(|(points, comment)| format!("{points}  {comment}")));
    section("Alike", item.alike.iter().map(|(name, _)| name));
    section("Files", item.files.iter().map(file_line));

    let events = item.history.iter();
    section(
        "History",
        events
            .map(|one| format!("{:12}  {}  {}", one.undo.as_deref().unwrap_or_default(), minute(&one.time), one.text)),
    );
    Ok(())
}

/// Prints how the course systems differ from the marks, of which `open` may still change.
pub fn published(written: &Written, open: usize, out: &Path, format: Format) -> Result<(), CliError> {
    if matches!(format, Format::Json) {
        return json(&json!({ "format_version": 1, "published": written.published, "open": open }));
    }

    for Published { export, made, differences, .. } in &written.published {
        let saved = made.as_deref().map(|time| format!(", saved {}", minute(time))).unwrap_or_default();
        say!("{}", printable(&format!("Compared with {export}{saved}: {}.", count(differences.len(), "difference"))));
        let width = differences.iter().map(|one| one.student.chars().count()).max().unwrap_or(0);
        let grades = Vec::from_iter(differences.iter().map(possible_grades));
        let grades_width = grades.iter().map(|text| text.chars().count()).max().unwrap_or(0);
        for (Difference { student, mark, remedy, .. }, grades) in differences.iter().zip(grades) {
            say!(
                "{}",
                printable(&format!("  {student:width$}  {grades:>grades_width$} -> {mark:7}  {}", remedy.advice()))
            );
        }
    }

    let differences = || written.published.iter().flat_map(|system| &system.differences);
    if differences().any(|one| !one.written.is_empty()) {
        say!("A grade after `or` was in a file to upload that was written since that export.");
    }
    if open > 0 {
        say!(
            "{} still open; `swarmlab mark list` says why.",
            if open == 1 { "1 mark is".into() } else { format!("{open} marks are") }
        );
    }
    if differences().any(|one| matches!(one.remedy, Remedy::Upload | Remedy::CheckZero)) {
        say!("");
        written.uploads.iter().for_each(|(name, advice)| say!("{}: {advice}", out.join(name).display()));
        say!("Afterwards, pass a new export to `swarmlab mark publish`, which confirms that the grades arrived.");
    }
    Ok(())
}

fn possible_grades(Difference { exported, written, .. }: &Difference) -> String {
    let exported = if exported.is_empty() { "nothing" } else { exported };
    Vec::from_iter([exported].into_iter().chain(written.iter().map(String::as_str))).join(" or ")
}

/// Says what the course system needs because of these decisions.
pub fn published_briefly(written: &Written, decisions: &[Decision]) {
    let differences = written.published.iter().flat_map(|system| &system.differences);
    let is_affected =
        |one: &&Difference| decisions.iter().any(|decision| decision.subject.student() == Some(&one.student));
    let mut affected = Vec::from_iter(differences.filter(is_affected).cloned());
    affected.retain(|one| !one.exported.is_empty() || !one.written.is_empty());

    published::warnings(&affected).iter().for_each(|warning| eprintln!("Warning: {warning}."));
    if !affected.is_empty() {
        say!("`swarmlab mark publish` shows what the course system lacks.");
    }
}

fn file_line(File { id, path, source, added, status }: &File) -> String {
    format!("{id}  {}  {path} (from {source}): {status}", minute(added))
}

fn minute(time: &str) -> String {
    format!("{} UTC", time.get(..16).unwrap_or(time).replace('T', " "))
}

fn section(title: &str, texts: impl IntoIterator<Item = impl AsRef<str>>) {
    let mut body = String::new();
    for text in texts {
        body.extend(text.as_ref().lines().map(|line| format!("\n  {}", printable(line))));
    }
    if !body.is_empty() {
        say!("\n{title}{body}");
    }
}

/// A student's text must not control the teacher's terminal.
fn printable(line: &str) -> String {
    line.replace(char::is_control, " ")
}

fn json(value: &serde_json::Value) -> Result<(), CliError> {
    say!("{}", serde_json::to_string_pretty(value).map_err(CliError::other)?);
    Ok(())
}
