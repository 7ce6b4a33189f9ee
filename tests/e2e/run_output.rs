//! Tests what `swarmlab run` shows in its default format, and that the `plain` format stays as it was released.
#![allow(clippy::unwrap_used)]

use crate::support::{CommandResult, Learner};

const CHAPTER: &str = "# A lab

```console {step=create}
manager1$ docker service create --quiet --detach --name web --replicas 2 --constraint node.role==worker swarmlab/web:1.0 >/dev/null
```

```console {step=pull}
manager1$ true
```

```console {step=use}
manager1$ true
```

```console {step=count}
manager1$ seq 101 130
```

```console {step=wrong}
manager1$ seq 201 230
```
";

const LAB: &str = r#"format_version = 1
title = "A lab"
[cluster]
managers = 1
workers = 1
[[step]]
id = "create"
[[step.check]]
kind = "command"
run = "docker service ls --format '{{.Replicas}}'"
expect = { contains = "2/2" }
eventually = { timeout = "60s" }
words = "Two tasks are running."
[[step]]
id = "pull"
skip = { embedded = "no reason" }
[[step]]
id = "use"
[[step]]
id = "count"
needs = []
recording = "ignored"
[[step]]
id = "wrong"
needs = []
recording = "ignored"
[[step.check]]
kind = "command"
run = "echo coffee"
expect = { contains = "tea" }
eventually = { timeout = "6s" }
words = "There is tea."
"#;

fn run(options: &[&str], code: i32) -> String {
    let learner = Learner::all(CHAPTER, LAB).last().unwrap();
    let mut command = learner.command(&["run", "7"]);
    command.args(options).env("COLUMNS", "70").env_remove("CARGO_PKG_NAME");

    let done = CommandResult::of(command.output().unwrap());
    assert_eq!(done.code, Some(code), "{done:?}");
    done.out
}

#[track_caller]
fn shows_once(output: &str, parts: &[&str]) {
    for part in parts {
        assert_eq!(output.matches(part).count(), 1, "{part:?} in\n{output}");
    }
}

#[test]
fn a_run_is_brief_until_something_fails() {
    needs!(Namespaces);
    let output = run(&[], 1);

    shows_once(&output, &["[1/5] ", "  ✓ Two tasks are running.\n", "tasks on", "  │ web       ·         ●●\n"]);
    shows_once(&output, &["[2-3/5] ", "  skip ", "  112\n  (18 more lines with --verbose)\n\n[5/5] "]);
    shows_once(&output, &["  230\n  FAIL  There is tea.\n    asked ", "expected", "waiting until: There is tea."]);
    shows_once(&output, &["\nFAIL  chapter-7: 2 of 5 steps passed, 1 failed, 2 skipped, 5 checks passed in "]);
    shows_once(&output, &["  swarmlab run chapter-7 --step wrong --verbose"]);

    let (steps, _) = output.split_once("\nFAIL  chapter-7").unwrap();
    assert!(steps.lines().all(|line| line.chars().count() <= 70), "{output}");
}

#[test]
fn verbose_shows_all_output_and_the_details_of_passing_checks() {
    needs!(Namespaces);
    let output = run(&["--step", "count", "--verbose"], 0);
    shows_once(
        &output,
        &["[1/1] ", "  130\n  ✓ The command exits", "seen      exit code 0", "swarmlab learn chapter-7"],
    );
}

#[test]
fn the_plain_format_lists_every_check_and_ends_with_the_summary() {
    needs!(Namespaces);
    let output = run(&["--step", "count", "--format", "plain"], 0);
    shows_once(&output, &["    112\n    (18 lines more)\n    pass  exit: exit code 0\n\npass  chapter-7: 1 of 1 step"]);
    assert!(output.trim_end().lines().last().unwrap().starts_with("pass  chapter-7"), "{output}");
}
