//! Tests with a small library. `lab_runner::incidents` tests the shop's.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use super::*;

const DAY: i64 = 24 * 3600;

const APP: &str = r#"
format_version = 1
title = "A site"
brief = "The service is `@name@`."
deploy = ["manager1$ docker service create --name @name@ --publish @port@:80 web", "each$ touch /srv/ready"]
renew = ["manager1$ docker service update --force @name@"]
values = { name = ["site", "pages"], port = { from = 8000, to = 8999 } }
layout = [{ name = "one", cluster = { managers = 1, workers = 1 } }, { name = "two", cluster = { managers = 1, workers = 2 } }]
ready = [{ kind = "service", name = "@name@", expect = { running = 1 }, words = "It runs." }]
symptom.down = { kind = "service", name = "@name@", during = { running = 0 }, expect = { running = 1 } }
check = [{ kind = "service", name = "@name@", expect = { ports = ["@port@:80"] }, words = "It's published." }]
blind = [{ name = "force", run = ["manager1$ docker service update --force @name@"] }]
"#;

fn cause(number: u8, more: &str) -> String {
    format!(
        r#"format_version = 1
number = {number}
area = "{area}"
sitting = "{number}.1"
title = "Cause {number}"
ticket = "The site is down."
symptom = "down"
set_up = ["manager1$ break-{number} @name@"]
hints = ["Look.", "Look closer.", "It's {number}."]
explanation = "It was {number}."
prevention = "Don't."
evidence = [{{ run = "manager1$ show-{number}", shows = "it's here", means = "There it is." }}]
repair = [{{ name = "mends", run = ["manager1$ mend-{number}"] }}]
{more}"#,
        area = ["even", "odd"][usize::from(number % 2)]
    )
}

fn read(application: &str, first: &str) -> Result<Library, Vec<lab::Diagnostic>> {
    let mut files = vec![(APPLICATION.to_owned(), application.to_owned()), ("causes/c1.toml".into(), first.to_owned())];
    files.extend((2..=8).map(|number| (format!("causes/c{number}.toml"), cause(number, ""))));
    let oddity = |name| format!("format_version = 1\nset_up = [\"odd-{name}\"]\nnote = \"{name} is fine.\"");
    files.extend(["a", "b", "c", "d"].map(|name| (format!("oddities/{name}.toml"), oddity(name))));
    Library::read("labs/incidents", files.iter().map(|(path, text)| (path.as_str(), text.as_str())))
}

fn library() -> Library {
    read(APP, &cause(1, "hides = [\"c2\"]\nplaces = [\"manager1\", \"worker1\"]")).unwrap()
}

fn errors(application: &str, first: &str) -> String {
    let found = read(application, first).map_or_else(|found| found, |library| library.validate());
    found.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

fn lab_text(code: Code) -> String {
    library().compose(code, Audience::Learner).unwrap().lab("x").lab
}

#[test]
fn a_code_reads_back_however_it_was_copied() {
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..2000 {
        let code = Code::pair(random.u64(..), random.u8(1..255), random.u8(..));
        let text = code.to_string();
        let sloppy = format!(" {} ", text.to_lowercase().replace('0', "o").replace('1', "l").replace('-', "\u{2013}"));
        assert_eq!((text.parse(), sloppy.parse()), (Ok(code), Ok(code)), "{text}");
    }
}

#[test]
fn one_wrong_character_is_noticed() {
    let mut random = fastrand::Rng::with_seed(2);
    for _ in 0..2000 {
        let mut text = Code::single(random.u64(..), random.u8(1..255), false).to_string().replace('-', "").into_bytes();
        let place = random.usize(..text.len());
        let other = random.choice(b"0123456789ABCDEFGHJKMNPQRSTVWXYZ").filter(|digit| **digit != text[place]);
        let Some(other) = other else { continue };
        text[place] = *other;
        assert_eq!(str::from_utf8(&text).unwrap().parse::<Code>(), Err(CodeError::Mistyped));
    }
    for text in ["", "7QK-2M9", "7QK-2M9XX", "7QK-2M9U", "한글한글한글한"] {
        assert_eq!(text.parse::<Code>(), Err(CodeError::Shape));
    }
}

#[test]
fn a_code_always_gives_the_same_lab_and_seeds_vary_it() {
    let labs = BTreeSet::from_iter((0..20).map(|seed| lab_text(Code::single(seed, 3, false))));
    assert!(labs.len() > 17 && labs.contains(&lab_text(Code::single(7, 3, false))));
    for part in ["workers = 1", "workers = 2", "--name site", "--name pages"] {
        assert!(labs.iter().any(|lab| lab.contains(part)), "{part}");
    }
}

#[test]
fn the_levels_add_oddities_or_a_hidden_cause() {
    let [plain, noisy, layered] =
        [Code::single(5, 1, false), Code::single(5, 1, true), Code::pair(5, 1, 2)].map(lab_text);
    assert_eq!([&plain, &noisy, &layered].map(|lab| lab.matches("$ odd-").count()), [0, 3, 0]);

    // The hidden cause's evidence is collected before the other cause hides it.
    let order = ["break-2", "show-2", "break-1", "show-1"].map(|part| layered.find(part).unwrap());
    assert!(order.is_sorted(), "{layered}");
    assert!(library().compose(Code::pair(5, 2, 1), Audience::Learner).is_err());
}

#[test]
fn the_task_and_the_checks_words_are_the_same_for_every_cause() {
    let shown = |number| {
        let source = library().compose(Code::single(9, number, false), Audience::Student).unwrap().exercise_alone("x");
        let step = source.parse(false).unwrap().steps.remove(0);
        assert!(step.has_secret_start() && step.checks.iter().all(lab::Check::is_discreet));
        source.chapter
    };
    assert_eq!(shown(3), shown(4));
}

#[test]
fn the_proof_has_every_place_and_pair() {
    let trials = library().proof(0);
    let of =
        |incident: &str| Vec::from_iter(trials.iter().filter(|one| one.incident == incident).map(|one| &*one.name));
    for incident in ["c1 at manager1", "c1 at worker1", "c8"] {
        assert_eq!(of(incident), ["nothing", "healthy", "repair: mends", "blind: force"]);
    }
    assert_eq!(trials.iter().filter(|trial| trial.incident.ends_with(", hiding c2")).count(), 3);
}

#[test]
fn an_authors_mistakes_are_named_with_their_file() {
    for (first, expected) in [
        (cause(1, "hides = [\"c22\"]"), "`hides` names `c22`"),
        (cause(1, "cured_by = [\"forse\"]"), "force"),
        (cause(1, "layouts = [\"three\"]"), "one of one, two"),
        (cause(2, ""), "no other cause has"),
        (cause(1, "tiket = \"x\""), "c1.toml:14"),
        (cause(1, "").replace("\"down\"", "\"slow\""), "`symptom` names `slow`"),
        (cause(1, "").replace("@name@", "@nmae@"), "`@nmae@` has no value"),
        (cause(1, "").replace("manager1$ mend", "worker7$ mend"), "worker7"),
        (cause(1, "future = 1").replace("format_version = 1", "format_version = 2"), "upgrade swarmlab"),
        (cause(1, &"#".repeat(70_000)), "too large"),
    ] {
        let found = errors(APP, &first);
        assert!(found.contains("labs/incidents/causes/c1.toml") && found.contains(expected), "{expected}: {found}");
    }
    assert!(errors(&APP.replace("from = 8000", "from = 9000"), &cause(1, "")).contains("`port` has no value"));
}

#[test]
fn files_from_windows_read_like_clean_ones() {
    let saved = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    assert_eq!(errors(&saved(APP), &saved(&cause(1, ""))), "");
}

#[test]
fn damaged_files_are_errors_and_never_panics() {
    let mut random = fastrand::Rng::with_seed(3);
    let mut refused = 0;
    for _ in 0..150 {
        let mut files = [APP.to_owned(), cause(1, "")];
        let file = &mut files[random.usize(..2)];
        let from = random.usize(..file.len() - 8);
        let filler = random.choice(["", "@", "0", "-1", "\"", "[]", "é"]).unwrap();
        file.replace_range(from..from + random.usize(..8), filler);
        refused += usize::from(!errors(&files[0], &files[1]).is_empty());
    }
    assert!(refused > 75, "{refused}");
}

#[test]
fn a_recipe_that_cures_too_much_is_reported() {
    let mut library = library();
    library.causes[..2].iter_mut().for_each(|cause| cause.cured_by = vec!["force".into()]);
    assert_eq!(library.easy_recipes(), []);
    library.causes[2].cured_by = vec!["force".into()];
    assert!(library.easy_recipes()[0].found.contains("`force` cures 3 of the 8"));
}

fn attempt(number: u8, day: i64, outcome: Outcome) -> Attempt {
    let code = Code::single(day as u64, number, false);
    Attempt {
        code,
        causes: vec![format!("c{number}")],
        began: day * DAY,
        outcome,
        seconds: None,
        failed_requests: None,
    }
}

/// Returns the next incident on `day`, for each of many random numbers.
fn offers(attempts: &[Attempt], studied: &[u8], day: i64) -> Vec<Next> {
    let library = library();
    let studied = studied.iter().map(|number| format!("{number}.1")).collect();
    let wish = |chance| Wish { studied: &studied, can_run: &|_| true, level: None, area: None, now: day * DAY, chance };
    (0..60).map(|chance| library.next(attempts, &wish(chance)).unwrap()).collect()
}

fn causes_of(offers: &[Next]) -> Vec<u8> {
    BTreeSet::from_iter(offers.iter().map(|next| next.code.cause)).into_iter().collect()
}

const ALL: [u8; 8] = [1, 2, 3, 4, 5, 6, 7, 8];

#[test]
fn incidents_come_from_what_was_studied() {
    assert_eq!(causes_of(&offers(&[], &[3, 5, 6, 7, 8], 0)), [3, 5, 6, 7, 8]);
    let beginner = offers(&[], &[], 0);
    assert_eq!((causes_of(&beginner), beginner[0].reason), (vec![1, 2, 3, 4], Reason::Unstudied));
}

#[test]
fn a_miss_comes_back_at_growing_intervals_in_another_form() {
    let mut attempts = vec![attempt(3, 0, Outcome::Hinted)];
    assert!(!causes_of(&offers(&attempts, &ALL, 0)).contains(&3));

    for day in [1, 4, 11, 32] {
        assert!(offers(&attempts, &ALL, day - 1).iter().all(|next| next.reason != Reason::Missed), "{day}");
        let due = offers(&attempts, &ALL, day);
        assert_eq!(causes_of(&due), [3], "{day}");
        assert!(due.iter().all(|next| attempts.iter().all(|earlier| earlier.code != next.code)));
        attempts.push(attempt(3, day, Outcome::Alone));
    }
    assert!(offers(&attempts, &ALL, 999).iter().all(|next| next.reason == Reason::Studied));
}

#[test]
fn solving_a_cause_again_at_once_doesnt_postpone_it() {
    let mut again = attempt(3, 0, Outcome::Alone);
    again.began += 600;
    assert_eq!(causes_of(&offers(&[attempt(3, 0, Outcome::Shown), again], &ALL, 1)), [3]);
}

#[test]
fn the_level_follows_the_results() {
    let after = |outcomes: &[Outcome]| {
        let attempts = Vec::from_iter(outcomes.iter().map(|outcome| attempt(8, 0, *outcome)));
        offers(&attempts, &ALL, 0).iter().map(|next| next.code.level()).max().unwrap()
    };
    assert_eq!(after(&[Outcome::Alone; 2]), Level::Plain);
    assert_eq!(after(&[Outcome::Repeated; 6]), Level::Plain);
    assert_eq!(after(&[Outcome::Alone; 3]), Level::Noisy);
    assert_eq!(after(&[Outcome::Alone; 6]), Level::Layered);
    assert_eq!(after(&[[Outcome::Alone; 3], [Outcome::Shown; 3]].concat()), Level::Plain);
}

#[test]
fn the_record_names_only_causes_that_were_explained() {
    let attempts = [attempt(1, 0, Outcome::Alone), attempt(3, 0, Outcome::Unsolved), attempt(5, 0, Outcome::Shown)];
    let odd = library().standing(&attempts).remove(0);
    let met = Vec::from_iter(odd.met.iter().map(|one| (one.title.as_str(), one.alone, one.due.is_some())));
    assert_eq!((odd.causes, met), (4, vec![("Cause 1", true, false), ("Cause 5", false, true)]));
}

#[test]
fn version_1_composes_what_its_codes_always_meant() {
    let files = [
        (APPLICATION, include_str!("version-1/application.toml")),
        ("causes/paused.toml", include_str!("version-1/cause.toml")),
        ("oddities/label.toml", include_str!("version-1/oddity.toml")),
    ];
    let code = Code::single(1, 1, true);
    let incident = Library::read("", files).unwrap().compose(code, Audience::Learner).unwrap();
    assert_eq!((code.to_string(), incident.oddities.len()), ("JCX-G016".to_owned(), 1));
    assert_eq!(incident.explanations[0].text, "`worker1` was set to `drain`, and `pages` may run nowhere else.");
}

#[test]
fn a_class_draws_among_an_areas_causes_and_keeps_its_placeholders() {
    let library = read(APP, &cause(1, "not_for_classes = \"It has files.\"")).unwrap();
    let drawn = library.assign("x", "odd", Level::Plain, 0).unwrap();
    assert_eq!(Vec::from_iter(drawn.choices.keys()), ["name", "port"]);

    let has = |part: &str| drawn.labs.values().filter(|source| source.lab.contains(part)).count();
    assert_eq!([has("break-1"), has("break-3 @name@"), has("--publish @port@:80"), has("show-")], [0, 1, 3, 0]);
    assert!(library.assign("x", "odd", Level::Layered, 0).unwrap().labs.is_empty());
}
