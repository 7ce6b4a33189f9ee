//! What is typed into a running command is replayed, and the student hears at once of what can't be.

use std::fs;

use super::{CTRL_C, GREEN, PROMPT, Student, enter, enter_with_input};
use crate::support::Terminal;

fn started() -> Student {
    let student = Student::with("", &[("tea", "tea/label")]);
    student.ok(&["start"]);
    student
}

#[track_caller]
fn answer(shell: &mut Terminal, question: &str, keys: &str) {
    shell.until(question);
    shell.types(keys);
}

#[test]
fn interrupts_and_a_shell_in_a_container_are_replayed_but_keys_for_the_next_command_are_not() {
    needs!(Namespaces);
    let student = started();
    let mut shell = student.terminal();

    shell.types("docker service create --name stuck --constraint node.role==worker swarmlab/web:1.0\n");
    answer(&mut shell, "overall progress", CTRL_C);
    shell.until(PROMPT);

    // In the lab, this command waits until the next one has been typed.
    shell.types("echo $((6*7))busy; until read -t 0 || [ ! -d .swarmlab ]; do sleep 0.1; done\n");
    answer(&mut shell, "42busy", "docker run -d --name box swarmlab/tools:1.0 sleep 600; echo $((6*7))up\n");

    // The student never leaves this shell.
    answer(&mut shell, "42up", "docker exec -it box sh\n");
    answer(&mut shell, "# ", "cd /tmp; sh -c 'echo $((6*7))waits; exec sleep 600'\n");
    answer(&mut shell, "42waits", CTRL_C);
    answer(&mut shell, "# ", "echo grey\x7fen >tea; echo $((6*7))saved\n");
    shell.until("42saved");
    student.sh(
        "manager1",
        "docker service rm stuck && docker node update --label-add tea=$(docker exec box cat /tmp/tea) manager1",
    );

    let check = student.ok(&["check"]);
    assert!(!check.contains("Warning"), "{check}");
    student.submit(&["--no-replay"]);
    let sheet = student.sheet();
    assert!(sheet.contains("web:1.0  # Ctrl-C after") && sheet.matches("--name box").count() == 1, "{sheet}");
    student.gets_all_points();
}

#[test]
fn hidden_input_is_handed_in_only_as_a_reference_to_a_value_of_the_lab() {
    needs!(Namespaces);
    let student = started();
    student.sh("manager1", "docker swarm update --autolock");
    let key = student.sh("manager1", "docker swarm unlock-key -q");

    let mut shell = student.terminal();
    shell.types("read -s -p $((6*7))key KEY\n");
    answer(&mut shell, "42key", &key);
    answer(&mut shell, PROMPT, "read -s -p $((6*7))password IT\n");
    answer(&mut shell, "42password", "correct-horse\n");
    answer(&mut shell, PROMPT, "docker run -it swarmlab/tools:1.0 sh -c 'stty -echo; printf $((6*7))again; read x'\n");
    answer(&mut shell, "42again", "correct-horse\n");
    shell.until(PROMPT);
    enter(&mut shell, &format!("[ $IT ] && [ $KEY = $(docker swarm unlock-key -q) ] && {GREEN}"));

    let check = student.ok(&["check"]);
    assert_eq!(check.matches("Some of what you typed").count(), 2, "{check}");
    student.submit(&["--no-replay"]);
    let stored = student.sheet() + &fs::read_to_string(student.folder.join(".typed.json")).unwrap();
    let stored = stored + &student.sh("manager1", "cat .swarmlab/*");
    assert!(!stored.contains("correct-horse") && !stored.contains(key.trim()), "{stored}");
    student.gets_all_points();
}

#[test]
fn a_short_id_in_a_variable_names_the_same_object_in_the_replay() {
    needs!(Namespaces);
    let student = started();
    let id = student.sh("manager1", "docker node ls -q");

    let mut shell = student.terminal();
    enter(&mut shell, &format!("IT={id:.3} ITS=green"));
    enter(&mut shell, "docker node update --label-add tea=$ITS \"${IT}\"");
    student.submit(&["--no-replay"]);
    student.gets_all_points();
}

#[test]
fn a_change_from_the_host_is_announced_and_goes_to_the_teacher() {
    needs!(Namespaces);
    let student = started();
    let env = student.ok(&["cluster", "env", "lab-tea"]);
    let host = env.lines().next().unwrap().trim_start_matches("export DOCKER_HOST=");
    student.ok(&["docker", "-H", host, "node", "update", "--label-add", "tea=green", "manager1"]);

    let check = student.ok(&["check"]);
    assert!(check.contains("client on your own machine") && check.contains("swarmlab goto"), "{check}");
    assert!(student.submit(&["--no-replay"]).starts_with("Warning: `tea`"));
    assert_eq!(student.grade(&[]).0, Some(1));

    // The advice works, and a client that only reads is no problem.
    student.ok(&["goto"]);
    student.ok(&["docker", "-H", host, "node", "ls"]);
    student.ok(&["cluster", "exec", "lab-tea", "manager1", "sh", "-c", GREEN]);
    assert!(!student.ok(&["check"]).contains("Warning"));
    assert!(student.submit(&[]).contains("1 of 1: tea (replayed)"));
    assert!(student.submit(&[]).contains("1 of 1: tea (unchanged"));
    student.gets_all_points();
}

#[test]
fn copied_and_edited_files_are_handed_in_and_output_is_not() {
    needs!(Namespaces);
    let student = started();
    let mut shell = student.terminal();
    enter(&mut shell, "while :; do echo $((6*7))noise; sleep 0.05; done >log &");
    enter_with_input(&mut shell, "tee first >/dev/null", "  gr \n");
    enter(&mut shell, "kill %1");

    let second = student.teacher.join("second");
    fs::write(&second, "een\n").unwrap();
    student.ok(&["cp", second.to_str().unwrap(), "manager1:second"]);
    enter(&mut shell, "grep -x '  gr ' first && docker node update --label-add tea=gr$(cat second) manager1");
    student.submit(&["--no-replay"]);
    assert!(!student.sheet().contains("42noise"), "{}", student.sheet());

    // A text box changes the spaces.
    let pasted: String = student.sheet().lines().map(|line| line.trim_end().replace(' ', "\u{a0}") + "  \n").collect();
    let zip = classroom::archive::pack_with("", &classroom::Files::new(), &[("sheet.md", pasted.as_bytes())]);
    fs::write(student.folder.join("hw-ada.zip"), zip).unwrap();
    student.gets_all_points();
}

#[test]
fn copied_files_are_handed_in_whatever_other_shells_do_meanwhile() {
    needs!(Namespaces);
    let student = started();
    let parts = student.teacher.join("parts");
    fs::create_dir_all(parts.join(".git")).unwrap();
    fs::write(parts.join(".git/HEAD"), "history\n").unwrap();

    // The hooks around each of these commands look for changed files.
    let mut shell = student.terminal();
    shell.types(&"ls\n".repeat(100));
    for (number, letter) in "green".chars().enumerate() {
        fs::write(parts.join("letter"), letter.to_string()).unwrap();
        student.ok(&["cp", parts.to_str().unwrap(), &format!("manager1:part{number}")]);
    }

    student.sh("manager1", "docker node update --label-add tea=$(cat part?/letter) manager1");
    student.submit(&["--no-replay"]);
    assert!(!student.sheet().contains("history"), "{}", student.sheet());
    student.gets_all_points();
}
