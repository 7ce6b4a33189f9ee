//! Runs the commands of the book's reference pages in their order, with default settings.
//!
//! The commands are read from the pages. Every one in a code block is either run, or left out with [`Page::except`] and
//! a reason. The tests add only what the text tells the reader to do or assumes that they have.
#![allow(clippy::unwrap_used)]

mod page;
mod reader;

use std::fs;
use std::io::Write;

use crate::private_machine;
use crate::support::{eventually, has_web_libraries};
use page::Page;
use reader::Reader;

/// The pages are compiled in because the tests also run as a user who can't read the checkout.
macro_rules! pages {
    ($($name:literal,)*) => { &[$(($name, include_str!(concat!("../../book/src/", $name, ".md")))),*] };
}

/// Each of these has a test below.
const PAGES: &[(&str, &str)] = pages![
    "introduction",
    "practice",
    "install",
    "workbench",
    "your-work",
    "picture",
    "terminal",
    "homework",
    "from-docker-run",
    "troubleshooting",
    "shop",
    "own-software",
    "first-real-cluster",
    "glossary",
    "timetable",
    "in-the-room",
    "exams",
    "several-machines",
    "grading",
    "editions",
    "course-systems",
    "own-exercises",
    "own-incidents",
    "authors",
];

const CREATE_SHOP: &str = "docker service create --detach --name shop swarmlab/web:1.0";

/// An exercise that is quick to replay, for the commands that replay one many times.
const NOTE_TEXT: &str = "# A note\n\n```exercise {step=note}\nCreate `/root/note`.\n```\n";
const NOTE_LAB: &str = r#"
format_version = 1
title = "A note"
cluster = { managers = 1, swarm = false }

[[step]]
id = "note"
title = "Write a note"
kind = "exercise"
hints = ["Use `echo`."]
solution = ["manager1$ echo hello > note"]
reset = ["manager1$ rm note"]
check = [{ kind = "file", node = "manager1", path = "/root/note", expect = { contains = "hello" }, words = "It says hello." }]
alternative = [{ name = "printf", run = ["manager1$ printf hello > note"] }]
"#;

fn text(name: &str) -> &'static str {
    PAGES.iter().find(|(page, _)| *page == name).unwrap().1
}

/// Deletes the exercises of an assignment, except the one with this id.
fn keep_only_exercise(reader: &Reader, assignment: &str, id: &str) {
    let path = reader.account.home.join(assignment).join("assignment.toml");
    let mut file: toml::Table = fs::read_to_string(&path).unwrap().parse().unwrap();
    file["exercise"].as_array_mut().unwrap().retain(|exercise| exercise["id"].as_str() == Some(id));
    fs::write(path, file.to_string()).unwrap();
}

#[test]
fn every_reference_page_is_covered() {
    let summary = include_str!("../../book/src/SUMMARY.md");
    let linked = summary.lines().filter_map(|line| line.split_once("](")?.1.strip_suffix(".md)"));
    let reference: Vec<&str> =
        linked.filter(|name| !name.starts_with("chapter-") && !["first-lab", "milestones"].contains(name)).collect();
    assert_eq!(reference, PAGES.iter().map(|(name, _)| *name).collect::<Vec<_>>());
}

#[test]
fn the_pages_without_a_test_have_no_commands() {
    for name in ["practice", "workbench", "picture", "terminal", "glossary", "timetable", "editions"] {
        assert_eq!(Page::new(text(name)).rest(), [] as [&str; 0]);
    }
}

#[test]
fn install() {
    needs!(Namespaces);
    let mut page = Page::new(text("install"))
        .except("sudo apt", "it needs a release's package")
        .except("sh install.sh", "it needs a release's archive")
        .except("docker load", "it needs Docker and a release's image")
        .except("docker run --rm -it", "it needs Docker and a release's image");

    Reader::new().follow(page.rest());
}

#[test]
fn own_incidents() {
    let mut page = Page::new(text("own-incidents"));
    let mut reader = Reader::new();
    reader.follow(page.rest());
    assert!(reader.account.home.join("week-7/exercises/incident-2/draws/misnamed-volume/lab.toml").exists());
}

#[test]
fn your_work() {
    let mut reader = Reader::new();
    reader.account.write("swarmlab-work.json", include_str!("../fixtures/work-1/swarmlab-work.json"));
    reader.follow(Page::new(text("your-work")).rest());

    assert!(fs::read_to_string(reader.account.home.join("for-the-browser.json")).unwrap().contains("oolong"));
}

#[test]
fn introduction() {
    needs!(Namespaces);
    let mut page = Page::new(text("introduction"));
    let mut reader = Reader::new();
    reader.run("swarmlab start 3");
    reader.run(&format!("swarmlab shell manager1 -- {CREATE_SHOP}"));
    reader.follow(page.rest());
}

#[test]
fn from_docker_run() {
    needs!(Namespaces);
    let mut page = Page::new(text("from-docker-run"));
    let mut reader = Reader::new();
    reader.use_playground("");
    reader.run("docker tag swarmlab/web:1.0 shop:1.0");

    reader.follow(page.until("docker service create"));
    reader.follow(page.inline("docker rm -f shop"));
    reader.follow(page.rest());
    reader.follow(page.inline("docker service rm shop"));
}

#[test]
fn troubleshooting() {
    needs!(Namespaces);
    let mut reader = Reader::new();
    reader.use_playground("");
    reader.run(CREATE_SHOP);
    reader.follow(Page::new(text("troubleshooting")).rest());
}

#[test]
fn shop() {
    needs!(Namespaces);
    let mut reader = Reader::new();
    reader.use_playground("");
    reader.follow(Page::new(text("shop")).rest());
}

#[test]
fn first_real_cluster() {
    needs!(Namespaces);
    let mut page = Page::new(text("first-real-cluster"))
        .replace("192.168.7.11", "10.77.0.11")
        .except("apt-get install", "it upgrades Docker's packages");

    // The page starts from two machines that aren't in a swarm.
    let mut reader = Reader::new();
    reader.use_playground("--workers 1");
    reader.run("swarmlab cluster exec play worker1 docker swarm leave");
    reader.run("docker swarm leave --force");

    reader.follow(page.until("docker node update"));
    let join = "docker swarm join --token $(docker swarm join-token -q worker) manager1:2377";
    reader.run(&format!("swarmlab cluster exec play worker1 {join}"));
    reader.follow(page.rest());
    reader.follow(page.inline("docker image prune"));
    reader.follow(page.inline("docker swarm join-token --rotate"));
}

#[test]
#[cfg(target_arch = "x86_64")]
fn own_software() {
    /// Machine code that calls `pause()` in a loop.
    const WAIT: [u8; 12] = [0xb8, 34, 0, 0, 0, 0x0f, 0x05, 0xeb, 0xf7, 0x90, 0x90, 0x90];

    needs!(Namespaces);
    let mut page = Page::new(text("own-software"))
        .except("swarmlab cluster up play --internet", "it needs slirp4netns; `playground` tests it");

    // A registry on loopback stands in for Docker Hub.
    let hub = crate::support::Hub::start();
    for name in ["library/nginx:latest", "library/nginx:1.30", "library/redis:8"] {
        hub.publish(name, "amd64", &[&crate::image::layer(&crate::image::program(WAIT))]);
    }
    let mut reader = Reader::new();
    reader.account.write(".config/swarmlab/images.toml", format!("docker_hub = \"http://{}\"", hub.address));

    // Clear the tests' defaults, so that the reader may pull and uses the settings and cache in their home directory.
    reader.account.user.env =
        ["SWARMLAB_OFFLINE", "XDG_CONFIG_HOME", "XDG_CACHE_HOME"].map(|name| (name, "".into())).into();

    reader.follow(page.until("swarmlab cp"));

    // `--from docker` needs Docker; `image_cache` tests it.
    let mut cache_commands = page.inline("swarmlab image ");
    cache_commands.retain(|command| !command.contains("--from docker"));
    reader.follow(cache_commands);

    // The rest of the page assumes that these files exist.
    reader.account.write("stack.yml", "");
    reader.account.write("my-stack/stack.yml", "");
    reader.run("swarmlab cluster exec play manager1 touch backup.sql");
    reader.follow(page.rest());
    assert!(reader.run("swarmlab cluster ls").contains("No clusters"), "the name must be free for `--internet`");
}

#[test]
fn in_the_room_with_a_host() {
    needs_host!();
    private_machine::run(|| {
        let mut page = Page::new(text("in-the-room")).except("swarmlab class open", "`in_the_room` runs it");
        let teacher = Reader::new();
        let host = teacher.start(&page.take(), "Ctrl-C");
        assert!(host.output.contains("students open   https://192.168.1.5:7788"), "{}", host.output);
        assert!(host.get(&format!("/{}/", host.key())).starts_with("HTTP/1.1 200"));
    });
}

#[test]
fn exams() {
    needs_host!();
    private_machine::run(|| {
        let mut page = Page::new(text("exams"));
        let mut teacher = Reader::new();
        teacher.run(&page.take());
        teacher.account.write("final/roster.csv", "id\nada\n");

        for (command, expected) in page.rest().iter().zip(["The exam of ada is running", "students' links"]) {
            let host = teacher.start(command, "Ctrl-C");
            assert!(host.output.contains(expected), "{}", host.output);
        }
    });
}

#[test]
fn in_the_room() {
    private_machine::run(|| {
        let mut page =
            Page::new(text("in-the-room")).except("sudo swarmlab class open", "`in_the_room_with_a_host` runs it");
        let teacher = Reader::new();
        let class = teacher.start(&page.take(), "http://127.0.0.1:7788/");
        let dashboard = || class.get(&format!("/{}/class.json", class.key()));

        let mut student = Reader::new();
        let join = class.output.lines().find_map(|line| line.trim().strip_prefix("students run")).unwrap();
        student.run(&format!("{join} --name Ada"));
        student.follow(page.inline("swarmlab hand"));
        eventually("Ada appears", || dashboard().contains("Ada").then_some(()).ok_or_else(dashboard));

        student.follow(page.inline("swarmlab class leave"));
    });
}

#[test]
fn several_machines() {
    needs!(Root, LocalDisk, Ptrace, Time);
    private_machine::run(|| {
        let mut page = Page::new(text("several-machines"));
        let mut reader = Reader::new();
        private_machine::hide("/var/lib");
        let node = reader.start(&page.take(), "Ctrl-C");

        // The node prints indented commands for a second terminal. The first sets `DOCKER_HOST`. The others, and the
        // rest of the page, run as root.
        let mut suggested = node.output.lines().filter_map(|line| line.strip_prefix("  "));
        let export_docker_host = suggested.next().unwrap();
        reader.run(export_docker_host);
        for line in suggested.map(str::to_owned).chain(page.rest()).chain(page.inline("docker swarm leave")) {
            reader.run(&format!("sudo {line}"));
        }

        // Only a lab's nodes refuse swarmlab's other commands.
        reader.run("swarmlab cluster up play");
        reader.account.expect("cluster exec play manager1 swarmlab list", 2, &["a node of the lab"]);

        drop(node);
        reader.follow(page.inline("sudo rm -r /var/lib/swarmlab"));
    });
}

#[test]
fn grading() {
    needs!(Namespaces);
    let mut page = Page::new(text("grading"));
    let mut teacher = Reader::new();
    let next_steps = teacher.run(&page.take());
    let suggested_command = |label: &str| next_steps.lines().find_map(|line| line.trim().strip_prefix(label)).unwrap();

    // The teacher hands out one exercise.
    keep_only_exercise(&teacher, "week-1", "join-fourth");
    teacher.account.write("week-1/roster.csv", "id,name\nada,Ada Lovelace\nbob,Bob Ng\n");
    teacher.run(suggested_command("verify it"));
    teacher.run(suggested_command("hand it out"));

    // Ada solves and submits it.
    let mut student = Reader::new();
    student.run(&format!("cp -r {}/week-1/handout/week-1 .", teacher.account.home.display()));
    student.follow(page.until("swarmlab check"));
    let token = student.run("swarmlab shell manager1 -- docker swarm join-token -q worker");
    student.run(&format!("swarmlab shell worker4 -- docker swarm join --token {} manager1:2377", token.trim()));
    student.follow(page.until("mkdir"));
    student.follow(Page::new(text("homework")).inline("swarmlab submit"));

    // The teacher grades her submission.
    teacher.follow(page.until("swarmlab grade"));
    teacher.run(&format!("cp {}/week-1-ada.zip week-1/submissions", student.account.cwd.display()));
    teacher.follow(page.rest());
    teacher.follow(page.inline("swarmlab grade week-1"));
    teacher.account.write("course.toml", "format_version = 1\n");
    let table = teacher.run(&page.inline("swarmlab class table")[0]);
    assert!(table.contains("Ada Lovelace,,1,"), "{table}");
}

#[test]
fn course_systems() {
    needs!(Root, Cgroups);
    let mut reader = Reader::new();
    write_note_assignment(&reader);
    write_moodle_downloads(&reader);

    let mut page = Page::new(text("course-systems"));
    let upload = reader.account.home.join("week-1/grades/moodle.csv");
    reader.run("cd week-1");
    reader.run(&page.take());
    let from_one_run = fs::read_to_string(&upload).unwrap();

    // Grading in shards gives the same file.
    reader.run("rm -r grades");
    reader.follow(page.rest());
    assert_eq!(fs::read_to_string(&upload).unwrap(), from_one_run);
}

fn write_note_assignment(reader: &Reader) {
    let assignment = "format_version = 1\nid = 'week-1'\ntitle = 'Week 1'\n\
                      exercise = [{ id = 'note', from = 'note/note', points = 1 }]";
    reader.account.write("week-1/assignment.toml", assignment);
    reader.account.write("week-1/exercises/note/chapter.md", NOTE_TEXT);
    reader.account.write("week-1/exercises/note/lab.toml", NOTE_LAB);
}

fn write_moodle_downloads(reader: &Reader) {
    let worksheet = "Identifier,Full name,Status,Grade,Maximum Grade,Grade can be changed,Last modified (submission),\
                     Last modified (grade),Feedback comments\nParticipant 11,Ada Quill,,,5.00,Yes,-,-,\n";
    reader.account.write("week-1/worksheet.csv", worksheet);

    let mut download = zip::ZipWriter::new(std::io::Cursor::new(Vec::new()));
    download
        .start_file("Ada Quill_11_assignsubmission_file/sheet.md", zip::write::SimpleFileOptions::default())
        .unwrap();
    download
        .write_all(b"- Assignment: `week-1`\n\n```console {step=note}\nmanager1$ echo hello > note\n```\n")
        .unwrap();
    reader.account.write("week-1/download.zip", download.finish().unwrap().into_inner());
}

/// Returns the two independent halves of "Exercises of your own".
fn own_exercises() -> (&'static str, &'static str) {
    text("own-exercises").split_once("## Write a whole lab").unwrap()
}

#[test]
fn own_exercises_in_an_assignment() {
    needs!(Namespaces);
    let mut page = Page::new(own_exercises().0);
    let mut reader = Reader::new();
    reader.follow(page.until("swarmlab class add mailer"));

    keep_only_exercise(&reader, "week-3", "own-shop");
    reader.follow(page.inline("swarmlab class verify"));
    reader.follow(page.rest());
}

#[test]
fn own_exercises_in_a_whole_lab() {
    needs!(Namespaces);
    if !has_web_libraries() {
        return;
    }

    private_machine::run(|| {
        let mut page = Page::new(own_exercises().1);
        let mut reader = Reader::new();
        reader.follow(page.until("swarmlab serve"));

        let book = reader.start(&page.take(), "http://127.0.0.1:7789/");
        assert!(book.get(&format!("/{}/first-lab.html", book.key())).starts_with("HTTP/1.1 200"));
        drop(book);

        reader.follow(page.rest());
        reader.follow(page.inline("swarmlab record"));
    });
}

#[test]
fn authors() {
    needs!(Namespaces, Time);
    let example = "it is an example of a recording, with a token of another swarm";
    let mut page = Page::new(text("authors"))
        .replace("--step ID", "--step note")
        .except("swarmlab shell manager1 -- docker swarm join-token", example)
        .except("swarmlab shell worker1 -- docker swarm join", example);

    // Verifying the book's own chapter 3 in all these ways takes many minutes, so this author has a shorter one.
    let mut reader = Reader::new();
    reader.run("swarmlab new course --lab chapter-3");
    reader.account.write("course/book/src/chapter-3.md", NOTE_TEXT);
    reader.account.write("course/labs/chapter-3/lab.toml", NOTE_LAB);
    reader.run("cd course");
    reader.follow(page.rest());
}
