//! Tests that copied answer sheets are detected and that honest work isn't flagged.
#![allow(clippy::unwrap_used)]

use crate::class;

use class::made_up::{sheet, upload};
use classroom::alike::alike;
use classroom::submission::{Submission, collect};
use classroom::{Roster, assignment::Assignment};

/// Typical correct and nearly correct answers.
const ONCE: &[&str] = &[
    "docker service create --detach --name once --restart-condition none swarmlab/tools:1.0 echo done",
    "docker service create -d --name once --restart-condition=none swarmlab/tools:1.0 echo done",
    "docker service create --name once --mode replicated-job swarmlab/tools:1.0 echo done",
    "docker service create --detach --restart-condition none --name once swarmlab/tools:1.0 echo done",
];
const MAILER: &[&str] = &[
    "docker service create --name mailer --replicas 8 --constraint node.role==worker swarmlab/tools:1.0 sleep infinity",
    "docker service create --name mailer --replicas 8 --constraint node.role!=manager swarmlab/tools:1.0 sleep infinity",
    "docker service create --replicas 8 --name mailer --constraint 'node.role == worker' swarmlab/tools:1.0 sleep infinity",
    "docker service create -d --name mailer --replicas=8 --constraint node.hostname!=manager1 swarmlab/tools:1.0 sleep infinity",
];
/// Typical commands that students run while working.
const EXTRA_COMMANDS: &[&str] = &[
    "docker service ls",
    "docker service ps mailer",
    "docker service ps once",
    "docker node ls",
    "docker service logs once",
    "docker ps",
    "docker ps -a",
    "docker service rm once",
    "docker service rm mailer",
    "docker service inspect mailer",
    "docker service inspect --pretty once",
    "docker service create --help",
    "docker info",
    "ls",
    "docker service ps --no-trunc mailer",
    "docker serivce ls",
    "docker service scale mailer=8",
    "docker service update --replicas 8 mailer",
    "clear",
    "docker service ls -q",
];

/// A small Lehmer random number generator, which makes every run deterministic.
struct Rng(u64);

impl Rng {
    fn of(&mut self, all: &[&'static str]) -> &'static str {
        self.0 = self.0 * 48_271 % 0x7fff_ffff;
        all[self.0 as usize % all.len()]
    }
}

fn answers(rng: &mut Rng, extras: usize) -> [String; 2] {
    [ONCE, MAILER].map(|ways| {
        let mut lines: Vec<&str> = (0..extras).map(|_| rng.of(EXTRA_COMMANDS)).collect();
        lines.push(rng.of(ways));
        lines.join(" && ")
    })
}

fn collected(assignment: &Assignment, sheets: &[(String, [String; 2])]) -> Vec<Submission> {
    let any = assignment.edition_of("").unwrap();
    let uploads = sheets.iter().map(|(id, [once, mailer])| {
        upload(
            &format!("{id}.md"),
            "2026-10-05T20:00:00Z",
            sheet(&any, id, &[("restart-never", once), ("mailer", mailer)]),
        )
    });
    collect(assignment, &any, &Roster::default(), uploads)
}

#[test]
fn honest_work_is_not_flagged() {
    let assignment = class::assignment();
    let any = assignment.edition_of("").unwrap();
    for (seed, size, extras) in
        [(1, 40, 0), (2, 40, 2), (3, 40, 6), (4, 120, 0), (5, 120, 4), (6, 6, 0), (7, 6, 3), (8, 5, 8)]
    {
        let mut rng = Rng(seed);
        let sheets: Vec<_> = (0..size).map(|n| (format!("s{n}"), answers(&mut rng, extras))).collect();
        let found = alike(&assignment, &any, &collected(&assignment, &sheets));
        assert!(found.is_empty(), "{size} sheets with {extras} extra commands: {found:#?}");
    }
}

#[test]
fn a_copy_is_found_even_where_it_was_changed_a_little() {
    let assignment = class::assignment();
    let any = assignment.edition_of("").unwrap();
    for class_size in [20, 120] {
        let mut rng = Rng(9);
        let mut sheets: Vec<_> = (0..class_size).map(|n| (format!("s{n}"), answers(&mut rng, 3))).collect();

        // Student 3 writes unusual answers. Student 6 copies them, and adds a space and an `ls`.
        let once = "docker service create --name onec swarmlab/tools:1.0 echo done && docker service rm onec && \
                   docker service create --name once --restart-max-attempts 0 swarmlab/tools:1.0 echo done && \
                   echo why does it start again && docker service update --restart-condition nothing once && \
                   docker service ps once | grep -c omplete && docker service update --restart-condition none once";
        let mailer = "docker service create --name mailer2 x && docker service rm mailer2 && sleep 17";
        let copied_once = once.replace("why does", "why  does");
        let copied_mailer = mailer.replace(" && sleep 17", " && ls -la && sleep 17");
        sheets[3] = ("s3".to_owned(), [once.into(), mailer.into()]);
        sheets[6] = ("s6".to_owned(), [copied_once, copied_mailer]);

        let found = alike(&assignment, &any, &collected(&assignment, &sheets));
        let pairs: Vec<_> = found.iter().map(|one| one.students.clone()).collect();
        assert_eq!(pairs, [["s3".to_owned(), "s6".to_owned()]], "{found:#?}");
        // A report quotes at most five of the shared lines.
        assert!(found[0].percent > 80 && found[0].lines.len() == 5, "{found:#?}");
    }
}

#[test]
fn only_the_first_5000_lines_and_words_of_a_submission_are_compared() {
    let assignment = class::assignment();
    let any = assignment.edition_of("").unwrap();
    let mut rng = Rng(9);
    let sheets: Vec<_> = (0..20).map(|n| (format!("s{n}"), answers(&mut rng, 0))).collect();
    let copied: String = (0..30).map(|n| format!("note {n}\n")).collect();

    for (blank_lines, pairs) in [(4800, 1), (5000, 0)] {
        let mut submissions = collected(&assignment, &sheets);
        for (number, submission) in submissions.iter_mut().enumerate() {
            let text = if number < 2 { "\n".repeat(blank_lines) + &copied } else { format!("own{number}") };
            submission.files.add("", "notes.txt", text.into()).unwrap();
        }

        assert_eq!(alike(&assignment, &any, &submissions).len(), pairs, "after {blank_lines} lines");
    }
}

#[test]
fn logs_and_pictures_are_not_compared() {
    let mut files = classroom::Files::new();
    files.add("", "a.log", vec![b'x'; 32 << 10]).unwrap();
    files.add("", "screen.png", b"\x89PNG".into()).unwrap();
    files.add("", "stack.yml", b"services:".into()).unwrap();

    let typed = classroom::alike::typed_attachments(&files);

    assert_eq!(typed.iter().collect::<Vec<_>>(), [("stack.yml", &b"services:"[..])]);
}
