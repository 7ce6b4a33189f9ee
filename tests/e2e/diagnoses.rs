//! Tests the diagnoses that need more than the swarm's objects, which the crate `lab` tests alone.

use crate::support::Learner;

const CHAPTER: &str = "# A lab

```console {step=refused}
manager1$ docker network rm none-such
...
```

```exercise {step=web}
Run `web` on a worker.
```
";

const LAB: &str = r#"
format_version = 1
title = "A lab"
[cluster]
managers = 1
workers = 1

[[step]]
id = "refused"
exit = 1

[[step]]
id = "web"
kind = "exercise"
needs = []
hints = ["h"]
solution = "docker service create --name web --constraint node.role==worker swarmlab/web:1.0"
reset = "docker service rm web"
[[step.check]]
kind = "service"
name = "web"
expect = { allowed_nodes = ["worker1"] }
words = "`web` may run only on the worker."
[[step.check]]
kind = "command"
run = "docker diff none-such"
exit = 1
expect = ""
words = "A check's own failure isn't the learner's."
always = "There is no such service."
"#;

#[test]
fn a_refused_change_is_quoted_until_the_learner_makes_another() {
    needs!(Namespaces);
    for learner in Learner::all(CHAPTER, LAB) {
        let advice_after = |node: &str, line: &str| {
            learner.sh(node, &format!("{line}; true"));
            learner.says("check web", 1).split_whitespace().collect::<Vec<_>>().join(" ")
        };
        learner.says("start 7", 0);

        let advice = advice_after("worker1", "docker service create -d --name web swarmlab/web:1.0");
        assert!(advice.contains("Your last `docker service create` failed on worker1: \"This node is not"), "{advice}");

        let line = "docker service create -d --name web --constraint node.role=worker swarmlab/web:1.0; docker ps";
        let expected =
            "failed on manager1: \"constraint expected one operator from ==, !=\". There is no service `web`.";
        let advice = advice_after("manager1", line);
        assert!(advice.contains(expected), "{advice}");

        let advice = advice_after("manager1", "docker service inspect none-such");
        assert!(advice.contains(expected), "neither looking nor checking is a change: {advice}");

        learner.says("solve refused", 0);
        let advice = advice_after("manager1", "docker service ls");
        assert!(!advice.contains("Your last"), "the lab ran that command: {advice}");

        let advice = advice_after(
            "manager1",
            "docker service scale web=2; docker service create -d --name web swarmlab/web:1.0",
        );
        assert!(advice.contains("`web` has no constraint") && !advice.contains("Your last"), "{advice}");
    }
}
