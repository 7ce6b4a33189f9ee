//! Tests sheets that were typed or pasted by hand: each command is either read as intended or reported with its line
//! number.
#![allow(clippy::unwrap_used)]

use crate::class;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use classroom::assignment::{Assignment, Edition};
use classroom::sheet::facts::{Claim, Facts};
use classroom::sheet::{self, Sheet, Typed};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

static CLASS: LazyLock<(Assignment, Edition)> = LazyLock::new(|| (class::assignment(), class::edition("ada")));

/// Parses a block that starts on line 2, and returns its commands and the line numbers of its diagnostics.
fn read(block: &str) -> (Vec<String>, Vec<usize>) {
    let text = format!("```console {{step=mailer}}\n{block}\n```\n");
    let (sheet, notes) = Sheet::read("sheet.md", &text, &CLASS.0, &CLASS.1);
    let commands = sheet.answers.values().flatten().map(|command| format!("{}$ {}", command.node, command.line));
    (commands.collect(), notes.iter().map(|note| note.line).collect())
}

#[test]
fn unambiguous_commands_are_read_as_meant() {
    let ps = "manager1$ docker ps";
    for (block, commands) in [
        ("manager1$ \ndocker ps", &[ps][..]),
        ("manager1$ $A=1", &["manager1$ $A=1"]),
        ("manager1$ docker ps\nID  NAME\ndocker ps", &[ps, ps]),
        (
            "manager1$ docker ps\nhead -c 9 a | docker secret create a -",
            &[ps, "manager1$ head -c 9 a | docker secret create a -"],
        ),
        ("root@worker1:~# docker ps\nID  NAME", &["worker1$ docker ps"]),
        ("manager1$ root@worker1:~# sudo Docker ps", &["worker1$ docker ps"]),
        ("docker rm $(sudo docker ps -q) 'sudo x'", &["manager1$ docker rm $(docker ps -q) 'sudo x'"]),
        ("manager1$ for n in a b\ndo\n  echo $n\ndone\na\nb", &["manager1$ for n in a b\ndo\n  echo $n\ndone"]),
        ("docker ps |\n  wc -l", &["manager1$ docker ps |\n  wc -l"]),
        ("ada@laptop:~$ swarmlab fault heal\ndocker ps", &["lab$ swarmlab fault heal", ps]),
        ("swarmlab shell worker1\ndocker ps", &["worker1$ docker ps"]),
        ("manager1$ docker events\n^C", &["manager1$ docker events  # Ctrl-C after 10.0 s"]),
    ] {
        assert_eq!(read(block), (commands.iter().map(|one| (*one).to_owned()).collect(), vec![]), "{block}");
    }
}

#[test]
fn pasted_output_is_never_run() {
    for (command, output) in [
        (
            "docker swarm join-token worker",
            "To add a worker, run:\n\n    docker swarm join --token SWMTKN-1-x a:2377\n",
        ),
        ("docker serivce ls", "docker: unknown command: docker serivce\n\nRun 'docker --help' for more information"),
        ("docker service", "Usage:  docker service COMMAND\n  rm          Remove one or more services"),
        ("env", "HOME=/root"),
        ("docker service create a", "overall progress: 1 out of 1 tasks\n1/1: running   [====>]\nverify: converged"),
    ] {
        let command = format!("manager1$ {command}");
        assert_eq!(read(&format!("{command}\n{output}")), (vec![command], vec![]));
    }
}

#[test]
fn an_ambiguous_line_gets_a_note() {
    for (block, line) in [
        ("manager1$ cat a.sh\ndocker service rm web", 3),
        ("manager1$ docker service create\n  --name web nginx", 3),
        ("manger1$ docker ps", 2),
        ("manager1$ \nPS C:\\> docker ps", 3),
        ("manager1$ \n# docker ps", 3),
        ("manager1$ \nI scaled it", 3),
        ("manager1$ for n in a; do\n  touch $n", 2),
        ("manager1$ cat > a <<EOF\nx:\n\u{a0} y: 1\nEOF", 4),
        ("manager1$ docker ps –all", 2),
        ("manager1$ \n```\ndocker ps\n```text", 4),
    ] {
        assert_eq!(read(block).1, [line], "{block}");
    }
}

#[test]
fn an_update_keeps_what_the_student_wrote() {
    let typed = |line: &str| Typed { node: "manager1".into(), line: line.into() };
    let text = "- Student:\n\nMy notes\n\n```console {step=mailer}\nmanager1$ a\n# why\n```\n\n```console {step=open}\nold\n```\n";
    let answers = BTreeMap::from([
        ("mailer".to_owned(), vec![typed("a"), typed("b")]),
        ("open".to_owned(), vec![typed("new")]),
        ("restart-never".to_owned(), vec![typed("c")]),
    ]);

    let updated = sheet::update(text, &CLASS.1, "ada", &answers, &BTreeMap::from([("open".to_owned(), 1)]));
    assert!(updated.contains("My notes\n") && updated.contains("manager1$ a\n# why\nmanager1$ b\n"), "{updated}");

    let (sheet, notes) = Sheet::read("sheet.md", &updated, &CLASS.0, &CLASS.1);
    let read = sheet.answers.iter().map(|(id, all)| (id.clone(), all.iter().map(Typed::from).collect::<Vec<_>>()));
    assert_eq!((read.collect::<BTreeMap<_, _>>(), notes), (answers, vec![]));
    assert_eq!((sheet.student.as_deref(), sheet.hints["open"]), (Some("ada"), 1));
}

#[test]
fn facts_survive_the_sheet_but_a_failure_not_the_correction_of_its_command() {
    let mut facts = Facts::default();
    facts.status = Some(1);
    facts.pause = std::time::Duration::from_secs(12);
    facts.converged = true;
    facts.meanings = [("z3".into(), Some("the node a is b, #2".into())), ("k7".into(), None)].into();
    facts.claim = Some(Claim::new(2, 1));

    let (assignment, edition) = &*CLASS;
    let read = |text: &str| {
        let (sheet, _) = Sheet::read("sheet.md", text, assignment, edition);
        sheet.answers["mailer"][0].clone()
    };

    for command in ["docker node rm z3", "cat > a <<E\n#: exit 0\nz3\nE", "rm z3  # Ctrl-C after 1.0 s"] {
        let typed = Typed { node: "manager1".into(), line: facts.append_to(command) };
        let answers = [("mailer".into(), vec![typed.clone()])].into();
        let text = sheet::write(assignment, edition, None, &answers, &BTreeMap::new());

        assert_eq!(read(&text).line, command);
        assert_eq!(Typed::from(&read(&text)), typed);
        assert_eq!(Facts::of(&read(&text)), facts);
        // Once the student edits the command, its recorded exit status no longer applies.
        assert_eq!(Facts::of(&read(&text.replace("z3", "z4"))).status, None);
    }
}

const PROMPTS: &[&str] = &[
    "manager1$ ",
    "",
    "$ ",
    "manager1$ \n",
    "root@manager1:~# ",
    "[root@manager1 ~]# ",
    "Manager1$",
    "  manager1> ",
    "manager1: ",
    "manager1$ manager1$ ",
    "\u{200b}manager1$\u{a0}",
];

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, rng_seed: RngSeed::Fixed(32), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_mix_of_prompts_sudo_and_blanks_means_the_same_commands(
        lines in prop::collection::vec((prop::sample::select(PROMPTS), any::<bool>(), prop::sample::select(&[" ", "\u{a0}", "\u{2009}"][..]), 1..9), 1..6),
    ) {
        let typed = lines.iter().map(|(prompt, sudo, blank, count)| {
            let sudo = if *sudo { "sudo " } else { "" };
            format!("{prompt}{}", format!("{sudo}docker service scale web={count}").replace(' ', blank))
        });
        let meant = lines.iter().map(|(.., count)| format!("manager1$ docker service scale web={count}"));
        prop_assert_eq!(read(&typed.collect::<Vec<_>>().join("\n")), (meant.collect(), vec![]));
    }

    #[test]
    fn a_block_with_text_has_a_command_or_a_note(
        block in "([ \n'\"`\\\\#$(){}|&;<>ä\u{a0}]|<<E|E|for|done|sudo |docker |\\^C|manager1\\$ |root@a:~# ){0,30}\nwords",
    ) {
        let (commands, notes) = read(&block);
        prop_assert!(!commands.is_empty() || !notes.is_empty());
    }
}
