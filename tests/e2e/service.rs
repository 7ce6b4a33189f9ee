//! Tests `docker service` with real containers on a manager and two workers.
#![allow(clippy::unwrap_used)]

use crate::support::Cluster;

#[test]
fn service_is_created_scaled_updated_rolled_back_and_removed() {
    needs!(Namespaces);
    for c in Cluster::each(1, 2) {
        c.ok("manager1 service create -q --name web --replicas 3 --update-monitor 0s --update-parallelism 0 swarmlab/web:1.0");
        let nodes = c.until("manager1 service ps web --format {{.Node}} -f desired-state=running", |out| {
            out.lines().count() == 3
        });
        assert!(["manager1", "worker1", "worker2"].iter().all(|node| nodes.contains(node)), "an even spread: {nodes}");

        c.ok("manager1 service scale -d web=5");
        c.until("manager1 service ls --format {{.Replicas}}", |out| out == "5/5");
        c.ok("manager1 service scale -d web=1");
        c.until("manager1 service ls --format {{.Replicas}}", |out| out == "1/1");

        update_and_roll_back(&c);

        c.until("manager1 service logs web", |out| out.contains("web.1."));
        c.refused(
            "manager1 service create -d --name web swarmlab/web:1.0",
            1,
            "name conflicts with an existing object",
        );

        c.ok("manager1 service rm web");
        c.refused("manager1 service ps web", 1, "no such service: web");
        for node in ["manager1", "worker1", "worker2"] {
            c.until(&format!("{node} ps -aq"), str::is_empty);
        }
    }
}

fn update_and_roll_back(c: &Cluster) {
    c.ok("manager1 service update -q --image swarmlab/web:2.0 web");
    let images = "manager1 service ps web --format {{.Image}} -f desired-state=running";
    c.until(images, |out| out == "swarmlab/web:2.0");
    let history = c.ok("manager1 service ps web --format {{.Image}}");
    assert!(history.contains("swarmlab/web:1.0"), "{history}");

    // Until the update is marked as completed, another change can fail with "out of sequence", as with Docker
    // Engine.
    c.until("manager1 service inspect --format {{.UpdateStatus.State}} web", |state| state == "completed");
    c.ok("manager1 service rollback -q web");
    c.until(images, |out| out == "swarmlab/web:1.0");
}

#[test]
fn tasks_follow_constraints_and_restart_policies() {
    needs!(Namespaces);
    let c = Cluster::one(1, 1);
    task_is_pending_until_a_node_meets_its_constraint(&c);
    restart_condition_none_prevents_a_restart(&c);
    crashing_task_uses_its_restart_attempts(&c);
    task_without_an_image_is_rejected(&c);
    global_task_is_replaced_on_its_node(&c);
}

fn task_is_pending_until_a_node_meets_its_constraint(c: &Cluster) {
    c.ok("manager1 service create -d --name pending --constraint node.labels.disk==ssd swarmlab/web:1.0");
    c.until(&list_task_states("pending"), |out| out.starts_with("Pending") && out.contains("no suitable node"));

    c.ok("manager1 node update --label-add disk=ssd worker1");
    c.until("manager1 service ps pending --format '{{.Node}} {{.CurrentState}}'", |out| {
        out.starts_with("worker1 Running")
    });
}

fn restart_condition_none_prevents_a_restart(c: &Cluster) {
    c.ok(
        "manager1 service create -d --name once --restart-condition none swarmlab/tools:1.0 sh -c 'echo gone; exit 3'",
    );
    c.until(&list_task_states("once"), |out| out.starts_with("Failed") && out.contains("task: non-zero exit (3)"));

    // Wait for the orchestrator to shut the failed task down. It would create a replacement in the same proposal.
    c.until("manager1 service ps -q -f desired-state=shutdown once", |out| !out.is_empty());
    assert_eq!(c.ok("manager1 service ps -q once").lines().count(), 1, "it is not tried again");
}

/// The first task and two restarts make three failures.
fn crashing_task_uses_its_restart_attempts(c: &Cluster) {
    c.ok("manager1 service create -d --name crash --restart-delay 0s --restart-max-attempts 2 swarmlab/web:crash");
    c.until("manager1 service ps crash --format {{.CurrentState}}", |out| out.matches("Failed").count() == 3);
}

fn task_without_an_image_is_rejected(c: &Cluster) {
    c.ok("manager1 service create -d --name absent --restart-delay 1s swarmlab/nosuch:1");
    c.until(&list_task_states("absent"), |out| out.contains("Rejected") && out.contains("swarmlab/nosuch:1"));
}

fn global_task_is_replaced_on_its_node(c: &Cluster) {
    c.ok("manager1 service create -d --name everywhere --mode global swarmlab/tools:1.0 sleep 1000");
    c.until("manager1 service ls -f name=everywhere --format {{.Replicas}}", |out| out == "2/2");

    let container = c.until("worker1 ps -q -f name=everywhere", |out| !out.is_empty());
    c.ok(&format!("worker1 kill {container}"));
    c.until("manager1 service ps everywhere --format '{{.Node}} {{.CurrentState}}'", |out| {
        out.contains("worker1 Failed") && out.contains("worker1 Running")
    });

    c.refused("manager1 service scale everywhere=3", 1, "scale can only be used with replicated");
}

/// Returns the command line that prints the state and error of each task of a service.
fn list_task_states(service: &str) -> String {
    let columns = "{{.CurrentState}} {{.Error}}";
    format!("manager1 service ps {service} --no-trunc --format '{columns}'")
}

#[test]
fn unenforced_limits_produce_warnings() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let done = c.docker("manager1 service create -d --name web --limit-memory 64m --limit-pids 9 swarmlab/web:1.0");
    let warnings = done.err.matches("WARNING: Your kernel does not support").count();
    // A lab with cgroups enforces the limits. An ordinary user's lab has them only where systemd delegates them.
    let has_cgroups = !c.user.sh("manager1", "find /sys/fs/cgroup -maxdepth 2 -name cgroup.procs").is_empty();
    assert_eq!(warnings, if has_cgroups { 0 } else { 2 }, "{done:?}");
    let updated = c.docker("manager1 service update -d --limit-cpu 0.5 web");
    assert_eq!(updated.err.contains("CPU limits"), warnings > 0, "{updated:?}");
}

#[test]
fn a_service_without_a_name_gets_one() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    for _ in 0..2 {
        c.ok("manager1 service create -d swarmlab/tools:1.0 sleep 1000");
    }
    let names = c.ok("manager1 service ls --format {{.Name}}");
    assert!(names.lines().count() == 2 && names.lines().all(|name| name.contains('_')), "{names}");
}

#[test]
fn a_stack_that_lacks_a_file_changes_nothing() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let stack = b"services: {web: {image: 'swarmlab/web:1.0', configs: [menu]}}\nconfigs: {menu: {file: /none}}";
    let done = c.feed("manager1 stack deploy -c - shop", stack);
    assert!(done.code == Some(1) && done.err.contains("open /none: no such file or directory"), "{done:?}");
    assert_eq!(c.ok("manager1 network ls -q -f name=shop"), "");
}
