//! Creates working examples for a teacher to adapt: an exercise in an assignment, or a lab in a book of their own.

use std::fs;
use std::path::Path;

use classroom::Files;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::folder::ASSIGNMENT;

use crate::freeze::{Adopt, Revision};
use crate::grader::write_files;

/// Fills in a template. `count` is the number of replicas that the exercise asks for.
fn fill(template: &str, name: &str, count: &str) -> String {
    let title = name[..1].to_uppercase() + &name[1..].replace('-', " ");
    template.replace("NAME", name).replace("COUNT", count).replace("TITLE", &title).replace("SERVICE", "shop")
}

fn check_name(name: &str) -> Result<(), CliError> {
    match lab::is_id(name) {
        true => Ok(()),
        false => Err(CliError::usage(format!("`{name}` isn't a valid name; expected {}", lab::ID_EXPECTED))),
    }
}

fn files_of(texts: impl IntoIterator<Item = (String, String)>) -> Result<Files, CliError> {
    let mut files = Files::new();
    for (path, text) in texts {
        files.add("", &path, text.into_bytes()).map_err(CliError::other)?;
    }
    Ok(files)
}

/// Adds the exercise `name` to the assignment in `dir`: a copy of `from` (`CHAPTER/STEP`), or else an example. After an error,
/// the assignment is unchanged.
pub fn add_exercise(dir: &Path, content: &Content, name: &str, from: Option<&str>) -> Result<(), CliError> {
    check_name(name)?;
    let class = Revision::prepare(dir, content, Adopt::Edits)?.class;
    let own = dir.join("exercises").join(name);
    if own.exists() || class.assignment.exercises().any(|id| id == name) {
        return Err(CliError::usage(format!("this assignment already has an exercise `{name}`; choose another name")));
    }

    let path = dir.join(ASSIGNMENT);
    let io = CliError::io("cannot update assignment.toml");
    let before = fs::read(&path).map_err(&io)?;
    let text = classroom::decode(ASSIGNMENT, &before).map_err(CliError::other)?;
    let mut toml = format!("{}\n", text.trim_end());

    let files = match from {
        Some(from) => {
            let (chapter, step) = from
                .split_once('/')
                .ok_or_else(|| CliError::usage("--from needs a chapter and a step, such as chapter-3/scale"))?;
            toml.push_str(&exercise_table(name, step));
            copy_exercise(content, chapter, step, name)?
        }
        None => example_exercise(name, &mut toml)?,
    };
    write_files(&files, dir)?;
    versioned_file::replace(&path, toml.as_bytes()).map_err(&io)?;

    // Undo both changes if the assignment is no longer valid.
    Revision::prepare(dir, content, Adopt::Edits).map(drop).inspect_err(|_| {
        let _ = versioned_file::replace(&path, &before);
        let _ = fs::remove_dir_all(&own);
    })
}

fn exercise_table(name: &str, step: &str) -> String {
    format!("\n[[exercise]]\nid = \"{name}\"\nfrom = \"{name}/{step}\"\npoints = 1\n")
}

/// Adds the example exercise and its placeholders to `toml`, and returns the files of `exercises/NAME`.
fn example_exercise(name: &str, toml: &mut String) -> Result<Files, CliError> {
    let placeholder = format!("{}_replicas", name.replace('-', "_"));
    // Every check names the service, so a copy earns nothing. The range makes it unlikely that two students share a name.
    let number = format!("{}_number", name.replace('-', "_"));
    let definitions =
        format!("{placeholder} = {{ from = 2, to = 6 }}\n{number} = {{ from = 1000000, to = 9999999 }}\n");

    toml.push_str(&(exercise_table(name, name) + include_str!("hidden.toml")));
    *toml = with_placeholders(toml, &definitions);

    let templates = [("chapter.md", include_str!("exercise.md")), ("lab.toml", include_str!("exercise.toml"))];
    files_of(templates.map(|(file, template)| {
        let template = template.replace("SERVICE", &format!("shop-@{number}@"));
        (format!("exercises/{name}/{file}"), fill(&template, name, &format!("@{placeholder}@")))
    }))
}

/// Inserts `definitions` at the top of the `[variant]` table, which is added if it is missing.
fn with_placeholders(toml: &str, definitions: &str) -> String {
    let is_header = |line: &str| line.split('#').next().is_some_and(|code| code.trim() == "[variant]");
    if !toml.lines().any(is_header) {
        return format!("{toml}\n# Values that differ per student.\n[variant]\n{definitions}");
    }
    toml.lines().map(|line| format!("{line}\n{}", if is_header(line) { definitions } else { "" })).collect()
}

/// Returns the files of `exercises/NAME` for a copy of one of the book's exercises, with the files that it finds in `/lab`.
fn copy_exercise(content: &Content, chapter: &str, step: &str, name: &str) -> Result<Files, CliError> {
    let (source, _) = content.lab(chapter)?;
    let mut files = classroom::assignment::copy(&source, step, name).map_err(|found| CliError::diagnostics(&found))?;

    for (path, bytes) in lab_runner::tasks::fixtures_of(content, &source.id)?.iter() {
        let added = files.add(&source.id, &format!("exercises/{name}/fixtures/{path}"), bytes.to_vec());
        added.map_err(|error| CliError::diagnostics(&[error]))?;
    }
    Ok(files)
}

/// Creates the lab `name` in the book in `dir`, and the book if there is none.
pub fn new_lab(dir: &Path, name: &str) -> Result<(), CliError> {
    check_name(name)?;
    let chapter = format!("book/src/{name}.md");
    let lab = format!("labs/{name}/lab.toml");
    if let Some(taken) = [&chapter, &lab].into_iter().map(|path| dir.join(path)).find(|path| path.exists()) {
        return Err(CliError::usage(format!("{} already exists; choose another name with --lab", taken.display())));
    }

    let io = CliError::io("cannot read the book");
    let contents = "book/src/SUMMARY.md";
    let summary = if dir.join(contents).exists() {
        fs::read_to_string(dir.join(contents)).map_err(&io)?
    } else {
        "# Summary\n\n".into()
    };
    let summary =
        format!("{}\n{}", summary.strip_suffix('\n').unwrap_or(&summary), fill("- [TITLE](NAME.md)\n", name, ""));
    let mut texts = vec![(chapter, example_chapter(name)), (lab, example_lab(name)), (contents.to_owned(), summary)];

    // Add the files that all chapters share, unless the book has them already.
    let scratch = tempfile::tempdir().map_err(&io)?;
    let built_in = Content::Embedded.tree(scratch.path())?;
    let mut shared = vec![("book.toml".to_owned(), fill(include_str!("book.toml"), name, ""))];
    for path in ["book/theme/swarmlab.css", "book/theme/reading.js", "book/theme/swarmlab.js"] {
        shared.push((path.to_owned(), fs::read_to_string(built_in.join(path)).map_err(&io)?));
    }
    texts.extend(shared.into_iter().filter(|(path, _)| !dir.join(path).exists()));

    write_files(&files_of(texts)?, dir)
}

/// Returns a chapter that ends with the example exercise, without that exercise's own heading.
fn example_chapter(name: &str) -> String {
    let text = fill(include_str!("exercise.md"), "create-shop", "3");
    let exercise = text.split_once("\n\n").map_or("", |(_, exercise)| exercise);
    fill(include_str!("chapter.md"), name, "") + exercise
}

/// Returns the `lab.toml` of [`example_chapter`], which has a demo before the exercise.
fn example_lab(name: &str) -> String {
    let demo = "[[step]]\nid = \"nodes\"\ntitle = \"List the nodes\"\n\n[[step]]";
    let titled = include_str!("exercise.toml").replacen("TITLE", &fill("TITLE", name, ""), 1);
    fill(&titled, "create-shop", "3").replacen("[[step]]", demo, 1)
}
