//! A teacher's own labs: reads one, or copies one of the book's exercises with its prerequisite steps for them to customize.

use lab::{Diagnostic, Lab, Source};
use toml::{Table, Value};

use crate::{Files, text};

/// Decodes the two files of the custom lab `id`. Returns `None` unless `directory` has both.
pub(super) fn source_in(folder: &Files, directory: &str, id: &str) -> Option<Result<Source, Vec<Diagnostic>>> {
    let chapter_path = format!("{directory}/chapter.md");
    let lab_path = format!("{directory}/lab.toml");
    let chapter = text::decode(&chapter_path, folder.get(&chapter_path)?);
    let lab = text::decode(&lab_path, folder.get(&lab_path)?);

    Some(match (chapter, lab) {
        (Ok(chapter), Ok(lab)) => Ok(Source { id: id.to_owned(), chapter_path, chapter, lab_path, lab }),
        (chapter, lab) => Err(chapter.err().into_iter().chain(lab.err()).collect()),
    })
}

/// Returns the files of `exercises/NAME`, an independent copy of the exercise `step`. `name` must be a valid id.
pub fn copy(source: &Source, step: &str, name: &str) -> Result<Files, Vec<Diagnostic>> {
    if !lab::is_id(name) {
        return Err(vec![Diagnostic::new(name, 1, "invalid exercise name", lab::ID_EXPECTED)]);
    }

    let lab = lab::parse(&source.chapter_path, &source.chapter, &source.lab_path, &source.lab)?;
    if lab.step(step).is_none() {
        let ids = lab.steps.iter().map(|step| step.id.as_str());
        let found = Diagnostic::new(
            &source.lab_path,
            1,
            format!("unknown step `{step}`"),
            "the id of an exercise in the chapter that you are copying from",
        );
        return Err(vec![found.did_you_mean(step, ids)]);
    }

    let mut wanted: Vec<&str> = lab.prerequisites(step).iter().map(|step| step.id.as_str()).collect();
    wanted.push(step);

    let mut files = Files::new();
    files.text(&format!("exercises/{name}/chapter.md"), chapter(&lab, source, &wanted));
    files.text(&format!("exercises/{name}/lab.toml"), lab_toml(&lab, source, &wanted));
    Ok(files)
}

fn chapter(lab: &Lab, source: &Source, wanted: &[&str]) -> String {
    let mut out = format!("# {}\n", lab.title);
    let mut section = "";
    for step in lab.steps.iter().filter(|step| wanted.contains(&step.id.as_str())) {
        if step.section != section {
            section = &step.section;
            out.push_str(&format!("\n## {section}\n"));
        }
        out.push_str(&format!("\n{}\n", source.chapter.get(step.block.clone()).unwrap_or_default().trim_end()));
    }
    out
}

fn lab_toml(lab: &Lab, source: &Source, wanted: &[&str]) -> String {
    // This parse can't fail, because the same `lab.toml` was parsed successfully above.
    let text: Table = source.lab.parse().unwrap_or_default();
    let mut out = Table::new();
    for key in ["format_version", "title", "cluster"] {
        out.extend(text.get(key).map(|value| (key.to_owned(), value.clone())));
    }

    let steps = text.get("step").and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_table);
    let steps = steps.filter_map(|table| copy_step(table, lab, wanted));
    out.insert("step".into(), Value::Array(steps.collect()));
    toml::to_string(&out).unwrap_or_default()
}

/// Copies a step's table, if the step is one of `wanted`.
fn copy_step(table: &Table, lab: &Lab, wanted: &[&str]) -> Option<Value> {
    let id = table.get("id")?.as_str().filter(|id| wanted.contains(id))?;
    let mut table = table.clone();

    // Write each step's prerequisites (`needs`) explicitly. By default a step needs the previous step, and in the
    // copy a different step may come before it.
    let needs = lab.step(id)?.needs.iter().map(|need| Value::from(need.as_str()));
    table.insert("needs".into(), Value::Array(needs.collect()));
    Some(Value::Table(table))
}
