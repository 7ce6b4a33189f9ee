//! Tests what readers see of a lab: its samples of real output, and the markup of its steps.
#![allow(clippy::unwrap_used)]

use std::fs;

use lab::{Lab, NewOutput};
use lab_runner::book::BookBuilder;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::samples::Samples;

const CHAPTER: &str = include_str!("../crates/lab/tests/fixtures/sample/chapter.md");
const LAB: &str = include_str!("../crates/lab/tests/fixtures/sample/lab.toml");
/// The lab whose sittings end the other chapters.
const MILESTONES: &str = "milestones";

fn parse(chapter: &str) -> Lab {
    lab::parse("c.md", chapter, "labs/shop/lab.toml", LAB).unwrap()
}

fn nodes(lab: &Lab) -> &str {
    &lab.steps[0].commands[0].recording.as_ref().unwrap().text
}

/// Updates the samples with a run that has other ids, and this engine version.
fn record(before: &Samples, lab: &Lab, version: &str) -> Samples {
    let output = nodes(lab).replace("[..]", version).replace("x2mdqjz", "a1b2c3d");
    before.updated(lab, &[NewOutput { step: "look".into(), command: 0, ran: String::new(), output }])
}

/// Builds a book of the sample chapter and another page, and returns the HTML of both.
fn build(page: &str, samples: &str) -> Result<[String; 2], CliError> {
    let root = tempfile::tempdir().unwrap();
    for (name, text) in [
        ("book.toml", "book.src = 'book/src'"),
        ("book/src/SUMMARY.md", "[Page](page.md)\n[Shop](shop.md)\n"),
        ("book/src/page.md", page),
        ("book/src/shop.md", &CHAPTER.replace("{step=refused}", "{step=refused predict}")),
        ("labs/shop/lab.toml", LAB),
        ("labs/shop/samples.toml", samples),
    ] {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    let mut book = BookBuilder::load(&Content::Folder(root.path().into()), false)?;
    let built = book.preview()?;
    Ok(["shop.html", "page.html"].map(|name| fs::read_to_string(built.join(name)).unwrap()))
}

/// Returns a directory with the file `secret` and a book in `notes`, to which `files` are added.
fn notes(files: &[(&str, &str)]) -> (tempfile::TempDir, Content) {
    let top = tempfile::tempdir().unwrap();
    let root = top.path().join("notes");
    fs::create_dir_all(root.join("src")).unwrap();
    for (name, text) in
        [("../secret", "mine"), ("src/SUMMARY.md", "[Page](page.md)\n"), ("src/page.md", "Tea")].iter().chain(files)
    {
        fs::write(root.join(name), text).unwrap();
    }
    (top, Content::Folder(root))
}

#[test]
fn building_replaces_an_earlier_build_and_nothing_else() {
    let (_top, content) = notes(&[("src/old.png", "")]);
    let root = content.folder().unwrap();
    let build_in = |dest: &str| {
        let mut book = BookBuilder::load(&content, false)?;
        let out = book.output(Some(&root.join(dest)), Vec::new())?;
        book.build(&out)?.0.commit()
    };

    build_in("src/site").unwrap();
    fs::create_dir(root.join("src/site/.git")).unwrap();
    fs::remove_file(root.join("src/old.png")).unwrap();
    build_in("src/site").unwrap();

    for dest in [".", "src"] {
        assert!(build_in(dest).unwrap_err().to_string().contains("holds the book's sources"), "{dest}");
    }
    let present =
        ["page.md", "site/.git", "site/old.png", "site/site"].map(|name| root.join("src").join(name).exists());
    assert_eq!(present, [true, true, false, false]);
}

#[test]
fn no_path_in_a_book_leaves_its_root() {
    for file in [
        ("src/SUMMARY.md", "- [A](page.md)\n  - [B](../../new.md)\n"),
        ("src/SUMMARY.md", "[A](/nonexistent/new.md)\n"),
        ("book.toml", "output.html.additional-css = ['../secret']"),
        ("book.toml", "output.html.input-404 = '../../secret'"),
        ("book.toml", "output.html.redirect.'/../new.html' = 'page.html'"),
        ("book.toml", "output.html.theme = '..'"),
        ("book.toml", "book.src = '..'"),
        ("src/page.md", "{{#include ../../secret}}"),
    ] {
        let (top, content) = notes(&[file]);
        let error = BookBuilder::load(&content, false).err().unwrap().to_string();
        assert!(error.contains("outside the"), "{file:?}: {error}");
        assert_eq!(fs::read_dir(&top).unwrap().count(), 2);
    }

    for target in ["../../secret", "../../absent"] {
        let (top, content) = notes(&[]);
        std::os::unix::fs::symlink(target, top.path().join("notes/src/link")).unwrap();
        assert!(BookBuilder::load(&content, false).is_err() && BookBuilder::load(&content, true).is_ok(), "{target}");
    }
}

#[test]
fn broken_includes_are_named_with_their_lines() {
    let page = "{{#include a.yml:web}} {{#include a.yml:2:}}\n\\{{#include shown.yml}}\n{{#include absent.yml}}\n\
                {{#include a.yml:db}}\n{{#include a.yml:9}}\n{{#include b.md}}";
    let (_top, content) =
        notes(&[("src/page.md", page), ("src/a.yml", "# ANCHOR: web\nweb:\n"), ("src/b.md", "{{#include b.md}}")]);

    let broken = BookBuilder::load(&content, false).unwrap().broken_includes;

    assert_eq!(
        Vec::from_iter(broken.iter().map(|line| line.split_once("/notes/src/").unwrap().1)),
        [
            "page.md:3: cannot include absent.yml: No such file or directory (os error 2)",
            "page.md:4: cannot include a.yml: it has no `ANCHOR: db`",
            "page.md:5: cannot include a.yml: it has no line 9",
            "b.md:1: cannot include b.md: it includes itself",
        ]
    );
}

#[test]
fn a_sample_has_real_values_and_the_chapters_ids() {
    let lab = parse(CHAPTER);
    let samples = record(&Samples::default(), &lab, "28.2.2");
    assert_eq!(nodes(&samples.shown(&lab)), nodes(&lab).replace("[..]", "28.2.2"));

    assert_eq!(record(&samples, &lab, "29.0.0"), samples, "it still matches");
    assert_eq!(samples.updated(&lab, &[]), samples, "its step was skipped");
}

#[test]
fn a_stale_sample_is_not_shown_and_the_next_run_replaces_it() {
    let samples = record(&Samples::default(), &parse(CHAPTER), "28.2.2");
    let changed = parse(&CHAPTER.replace("Active", "Drain "));

    assert_eq!(nodes(&samples.shown(&changed)), nodes(&changed));
    assert!(nodes(&record(&samples, &changed, "29.0.0").shown(&changed)).ends_with("29.0.0"));
}

#[test]
fn steps_are_rendered_in_their_chapter_and_where_they_are_embedded() {
    let samples = record(&Samples::default(), &parse(CHAPTER), "28.2.2");
    let [chapter, page] = build("{{#step shop look}}\n\n`{{#step shop scale}}`\n", &samples.to_toml()).unwrap();

    for part in ["Step 2 of 3", "Exercise 1 of 1", "28.2.2", r#"lab-predict" id="step-refused""#] {
        assert!(chapter.contains(part), "no {part} in {chapter}");
    }
    assert!(chapter.contains("lab-wrap") && !page.contains("lab-wrap"), "a message wraps, but a table doesn't");

    for part in [r#"class="lab-step" id="step-look" data-chapter="shop""#, "28.2.2", "{{#step shop scale}}"] {
        assert!(page.contains(part), "no {part} in {page}");
    }
}

#[test]
fn an_unknown_step_or_damaged_samples_fail_the_build() {
    for (page, samples, expected) in [
        ("{{#step shop lok}}", "format_version = 1", "Page: no step `lok` in shop"),
        ("{{#step shop}}", "format_version = 1", "write `{{#step CHAPTER STEP}}`"),
        ("```console {from=shop/look}\nmanager1$ ls\n```", "format_version = 1", "has no line `manager1$ ls`"),
        ("```console {from=shop}\n```", "format_version = 1", "write `{from=CHAPTER/STEP}`"),
        ("", "format_version = 2", "upgrade swarmlab"),
        ("", "look =", "labs/shop/samples.toml"),
    ] {
        let error = build(page, samples).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn the_book_shows_no_wildcards_in_steps_that_run_offline() {
    let content = Content::Folder(env!("CARGO_MANIFEST_DIR").into());
    let needs_image = |step: &lab::Step| step.requires.iter().any(|feature| lab::required_image(feature).is_some());

    for (_, lab) in content.all().unwrap() {
        let lab = Samples::read(&content, &lab.id).unwrap().shown(&lab);
        for step in &lab.steps {
            let is_optional = lab.prerequisites(&step.id).into_iter().chain([step]).any(needs_image);
            let mut recordings = step.commands.iter().filter_map(|command| command.recording.as_ref());
            let has_wildcard = recordings.any(|recording| recording.text.contains("[..]"));
            assert!(is_optional || !has_wildcard, "{} has no sample; run `swarmlab record {}`", step.id, lab.id);
        }
    }
}

#[test]
fn a_sample_that_names_a_riddles_fault_is_hidden() {
    for (source, lab) in Content::Folder(env!("CARGO_MANIFEST_DIR").into()).all().unwrap() {
        for step in &lab.steps {
            let mut lines = source.chapter[step.block.clone()].lines();
            let elides_fault = lines.any(|line| line.starts_with("healed: ") && line.contains("[..]"));
            assert!(!elides_fault || step.is_prediction(&source.chapter), "{}/{}", lab.id, step.id);
        }
    }
}

#[test]
fn every_chapter_is_divided_into_sittings_that_the_timetable_lists() {
    let timetable = include_str!("../book/src/timetable.md");
    let mut core_minutes = 0;
    for (source, lab) in Content::Folder(env!("CARGO_MANIFEST_DIR").into()).all().unwrap() {
        let is_chapter = lab.id != MILESTONES;
        let sittings = lab.sittings(&source.chapter_path, &source.chapter).unwrap();
        assert!(sittings[0].contains(&lab.steps[0]), "{}", lab.id);
        let minutes: u32 = sittings.iter().map(|sitting| sitting.minutes).sum();
        assert!(source.chapter.contains(&format!("**Time** {minutes} minutes")), "{}", lab.id);

        for (position, sitting) in (1..).zip(&sittings) {
            let lab::Sitting { number, minutes, question, .. } = sitting;
            assert!(!is_chapter || format!("chapter-{number}") == format!("{}.{position}", lab.id), "{number}");
            assert!((if is_chapter { 15 } else { 5 }..=30).contains(minutes) && question.ends_with('?'), "{number}");
            assert!(
                lab.steps.iter().any(|step| step.kind == lab::StepKind::Exercise && sitting.contains(step)),
                "{number}"
            );
            let last = lab.step(sitting.steps.last().unwrap()).unwrap();
            assert!(
                sitting.stop.as_ref().is_some_and(|stop| stop.start > last.block.start),
                "{number} has no place to stop"
            );

            let row = timetable.lines().find(|line| line.starts_with(&format!("| [{}](", lab.title))).unwrap();
            let cell = row.split('|').nth(if sitting.core { 2 } else { 3 }).unwrap();
            assert!(cell.contains(&format!("{number} ({minutes})")), "the timetable lacks {number}");
            core_minutes += if sitting.core { *minutes } else { 0 };
        }
    }
    assert!((450..=480).contains(&core_minutes), "the core path should take at most eight hours");
}

/// Returns each sitting of the core path, with its lab and its chapter's text.
fn core_path() -> Vec<(lab::Sitting, Lab, String)> {
    let mut path = Vec::new();
    for (source, lab) in Content::Folder(env!("CARGO_MANIFEST_DIR").into()).all().unwrap() {
        let core = lab.sittings("", &source.chapter).unwrap().into_iter().filter(|sitting| sitting.core);
        path.extend(core.map(|sitting| (sitting, lab.clone(), source.chapter.clone())));
    }
    path.sort_by_key(|(sitting, ..)| sitting.rank());
    path
}

#[test]
fn every_core_sitting_ends_with_questions_and_every_core_chapter_with_a_milestone() {
    let path = core_path();
    for (index, (sitting, lab, text)) in path.iter().enumerate().filter(|(_, (_, lab, _))| lab.id != MILESTONES) {
        let last = lab.step(sitting.steps.last().unwrap()).unwrap();
        let ending = &text[last.block.end..sitting.stop.as_ref().unwrap().start];
        let questions = ending.matches("<summary>Answer</summary>").count();
        assert!(questions >= 2 && ending.contains("### Summary"), "{}", sitting.number);

        assert_eq!(path[index + 1].0.rank()[0], sitting.rank()[0], "{} ends its chapter", sitting.number);
    }
}

#[test]
fn one_core_step_in_three_asks_for_a_decision_or_a_command() {
    let mut steps = 0;
    let mut asking = 0;
    for (sitting, lab, text) in core_path() {
        let predictions = lab.predictions(&text);
        for step in lab.steps.iter().filter(|step| sitting.contains(step)) {
            let is_predicted = predictions.iter().any(|prediction| *prediction.steps.end() == step.number);
            steps += 1;
            asking += usize::from(step.kind == lab::StepKind::Exercise || step.is_to_write(&text) || is_predicted);
        }
    }
    assert!(asking * 3 >= steps, "{asking} of {steps}");
}

#[test]
fn a_prediction_is_asked_before_the_step_that_gives_it_away() {
    let (source, lab) = Content::Folder(env!("CARGO_MANIFEST_DIR").into()).lab("chapter-3").unwrap();
    let waiting: Vec<String> = (lab.predictions(&source.chapter).into_iter())
        .map(|prediction| Vec::from_iter(prediction.steps.map(|number| lab.steps[number - 1].id.as_str())).join(" "))
        .collect();

    // `pending` shows the same result as `impossible`, and has no question of its own.
    let expected = [
        "short-lived comes-and-goes",
        "task-table",
        "kill-node node-down moved",
        "node-back node-ready not-back",
        "impossible",
    ];
    assert_eq!(waiting, expected);
}

#[test]
fn a_sitting_starts_with_what_it_and_the_later_ones_need() {
    let (source, lab) = Content::Folder(env!("CARGO_MANIFEST_DIR").into()).lab("chapter-3").unwrap();
    let sittings = lab.sittings("", &source.chapter).unwrap();
    let set_up = |sittings: &[lab::Sitting], id: &str| {
        Vec::from_iter(lab.set_up(sittings, lab.step(id).unwrap()).into_iter().map(|step| step.id.as_str())).join(" ")
    };

    assert_eq!(set_up(&sittings, "scale"), "create short-lived give-work");
    assert_eq!(set_up(&sittings, "pending"), "create short-lived give-work global managers-only impossible");
    assert_eq!(set_up(&[], "ls"), "ready create", "a lab without sittings counts as one");
}

#[test]
fn a_malformed_sitting_is_reported_with_its_line() {
    let opener = "> **Sitting 1.1** · core path · 20 minutes\n>\n> Why?\n\n";
    let sittings = |start: &str| {
        let text = format!("\n{start}\n\n{CHAPTER}");
        parse(&text).sittings("c.md", &text)
    };

    assert_eq!(sittings(&opener.replace('\n', "\r\n")).unwrap()[0].question, "Why?");
    for wrong in
        [opener.replace("core", "main"), opener.replace("20", "-1"), opener.replace("Why?", ""), opener.repeat(2)]
    {
        assert_eq!(sittings(&wrong).unwrap_err().line, 2, "{wrong}");
    }
    for (end, _) in opener.char_indices() {
        assert!(
            sittings(&opener[..end]).unwrap_or_default().iter().all(|sitting| "Why?".starts_with(&sitting.question))
        );
    }
}

#[test]
fn chapters_read_on_a_git_host_and_show_their_figures() {
    let content = Content::Folder(env!("CARGO_MANIFEST_DIR").into());
    assert!(!content.text("book/src/first-lab.md").unwrap().contains("{{#"));

    for (source, lab) in content.all().unwrap() {
        assert!(!source.chapter.contains("<svg") && !source.chapter.contains("{{#"), "{}", lab.id);
        let picture = content.picture(&lab.id).unwrap().unwrap();
        let steps: Vec<&str> = picture.lines().filter_map(|line| line.strip_circumfix("step = \"", '"')).collect();
        // A figure would give a milestone away.
        assert_eq!(steps.is_empty(), lab.id == MILESTONES, "{}", lab.id);
        assert_eq!(steps.len(), source.chapter.matches("](figures/").count(), "{}", lab.id);

        for step in steps {
            let path = format!("figures/{}/{step}.svg", lab.id);
            assert!(source.chapter[lab.step(step).unwrap().block.end..].contains(&path), "{path}");
            assert!(content.text(&format!("book/src/{path}")).is_ok(), "run `swarmlab record {} --figures`", lab.id);
        }
    }
}
