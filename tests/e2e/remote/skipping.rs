//! Tests that a remote swarm skips the steps that it can't run, and only those.

use std::fs;

use super::text;
use crate::support::Cluster;

/// The last command lasts long enough for one of the runner's own background requests to be forbidden.
const CHAPTER: &str = r"# Limits

```console {step=script}
manager1$ D=docker; $D volume ls
```

```console {step=settings}
manager1$ true
```

```console {step=empty}
manager1$ docker service ls -q
```

```console {step=mistake}
manager1$ D=docker; $D volume ls || true
manager1$ sleep 2; docker service rm nosuch
```
";

/// Returns an independent step whose one check expects this of the swarm.
fn step(id: &str, expect: &str) -> String {
    format!(
        "[[step]]\nid = '{id}'\nneeds = []\nrecording = 'ignored'\n\
         [[step.check]]\nkind = 'swarm'\nexpect = {{ {expect} }}\nwords = 'Nothing has changed.'\n"
    )
}

#[test]
fn forbidden_steps_are_skipped_with_a_reason_and_mistakes_still_fail() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let empty = "services = { count = 0 }";
    let steps =
        [step("script", empty), step("settings", "autolock = false"), step("empty", empty), step("mistake", empty)];
    let lab = format!(
        "format_version = 1\ntitle = 'Limits'\n[cluster]\nmanagers = 1\nworkers = 0\nswarm = true\n{}",
        steps.concat()
    );

    let course = c.user.folder("course");
    for (name, content) in
        [("book/src/chapter-7.md", CHAPTER), ("book/src/SUMMARY.md", ""), ("labs/chapter-7/lab.toml", &lab)]
    {
        fs::create_dir_all(course.join(name).parent().unwrap()).unwrap();
        fs::write(course.join(name), content).unwrap();
    }

    let run = |args: &[&str]| {
        let mut command = c.user.command(&[&["run", "--engine", "remote", "--format", "plain"], args].concat());
        command.env("DOCKER_HOST", format!("unix://{}", c.socket("manager1").display())).output().unwrap()
    };

    // `settings` is skipped in advance, and `script` once its request is forbidden. `empty` passes and `mistake` fails.
    let output = text(&run(&["chapter-7", "--labs", course.to_str().unwrap()]));
    for words in ["This swarm can run 3 of 4 steps", "checks read /swarm", "1 of 4 steps passed, 1 failed, 2 skipped"] {
        assert!(output.contains(words), "{words}: {output}");
    }

    let done = run(&["chapter-2"]);
    assert!(done.status.success() && text(&done).contains("this chapter creates its own swarm"), "{}", text(&done));
}
