//! Tests pushing an image from one node to a registry in the swarm, and pulling it on all nodes.
#![allow(clippy::unwrap_used)]
#![cfg(target_arch = "x86_64")]

use crate::clients::docker_client;
use crate::image::{archive, layer, program, sha256};
use crate::support::Cluster;

/// Machine code that calls `pause()` in a loop.
const WAIT: [u8; 12] = [0xb8, 34, 0, 0, 0, 0x0f, 0x05, 0xeb, 0xf7, 0x90, 0x90, 0x90];

/// Starts three nodes and a registry published on port 5000, and loads an image on manager1 only.
fn with_registry(options: &str) -> Cluster {
    let c = Cluster::one(1, 2);
    if options.contains("users") {
        let users = c.ok("manager1 run --rm swarmlab/tools:1.0 htpasswd -nbB ann secret");
        assert_eq!(c.feed("manager1 secret create users -", users.as_bytes()).code, Some(0));
    }
    c.ok(&format!("manager1 service create -d --name registry -p 5000:5000 {options} swarmlab/registry:1.0"));
    c.until("manager1 service ls --format {{.Replicas}}", |out| out == "1/1");
    let layer = layer(&program(WAIT));
    assert_eq!(c.feed("manager1 load", &archive(&layer, &sha256(&layer))).code, Some(0));
    c.ok("manager1 tag made:1 127.0.0.1:5000/team/made:1");
    c
}

#[test]
fn an_image_that_one_node_has_pushed_runs_on_all_of_them() {
    needs!(Namespaces);
    let c = with_registry("");
    let pushed = c.ok("manager1 push 127.0.0.1:5000/team/made:1");
    let digest = pushed.split(' ').find(|word| word.starts_with("sha256:")).unwrap();
    c.ok("manager1 service create -d --name all --mode global 127.0.0.1:5000/team/made:1");
    c.until("manager1 service ls --filter name=all --format {{.Replicas}}", |out| out == "3/3");

    // The service pins the image by digest, so moving the tag doesn't affect it.
    let image = c.ok("manager1 service inspect --format '{{.Spec.TaskTemplate.ContainerSpec.Image}}' all");
    assert_eq!(image, format!("127.0.0.1:5000/team/made:1@{digest}"));

    let pulled = c.ok("worker1 pull 127.0.0.1:5000/team/made:1");
    assert!(pulled.contains(&format!("Digest: {digest}")), "{pulled}");
    missing_images_and_registries_are_reported(&c);
}

fn missing_images_and_registries_are_reported(c: &Cluster) {
    c.refused("worker1 pull 127.0.0.1:5000/team/made:2", 1, "manifest for 127.0.0.1:5000/team/made:2 not found");
    c.refused("worker1 pull 127.0.0.1:5999/x", 1, "dial tcp 127.0.0.1:5999: connect: connection refused");
    c.refused("worker1 pull nosuch", 1, "nosuch:latest can't be downloaded: swarmlab is offline");
    c.refused(
        "worker1 push 127.0.0.1:5000/nosuch:1",
        1,
        "An image does not exist locally with the tag: 127.0.0.1:5000/nosuch",
    );
    let done = c.docker("worker2 run --rm --pull always 127.0.0.1:5000/team/made:2");
    assert!(done.code == Some(125) && done.err.contains("manifest unknown"), "{done:?}");

    // A missing image is reported as the task's error.
    c.ok("manager1 service create -d --name none --no-resolve-image 127.0.0.1:5000/nosuch:1");
    let error = "No such image: 127.0.0.1:5000/nosuch:1: ";
    c.until("manager1 service ps none --no-trunc --format {{.Error}}", |out| out.contains(error));
}

#[test]
fn a_layer_that_was_damaged_in_the_registry_is_refused_and_leaves_nothing() {
    needs!(Namespaces);
    let c =
        with_registry("--constraint node.hostname==manager1 --mount type=volume,source=kept,target=/var/lib/registry");
    c.ok("manager1 push 127.0.0.1:5000/team/made:1");
    let pulled = c.ok("worker1 pull 127.0.0.1:5000/team/made:1");
    let layer = pulled.lines().find_map(|line| line.strip_suffix(": Pulling fs layer")).unwrap();
    let before = c.ok("worker2 images -a --digests");

    // Change one byte of the stored layer, and then truncate it. Any error will do for the truncated layer.
    for (damage, message) in [
        ("printf x | dd of=$f bs=1 seek=20 conv=notrunc", "filesystem layer verification failed for digest sha256:"),
        ("truncate -s 30 $f", ""),
    ] {
        let script = format!("f=$(find /kept -path '*/{layer}*/data'); {damage}");
        let done = c
            .user
            .command(&["cluster", "exec", "c", "manager1", "docker", "run", "--rm", "-v", "kept:/kept"])
            .args(["swarmlab/tools:1.0", "sh", "-c", &script])
            .output()
            .unwrap();
        assert!(done.status.success(), "{done:?}");

        c.refused("worker2 pull 127.0.0.1:5000/team/made:1", 1, message);
        assert_eq!(c.ok("worker2 images -a --digests"), before);
    }
}

#[test]
fn both_clients_push_and_pull_with_the_same_output() {
    needs!(Namespaces, DockerCli);
    let c = with_registry("");
    c.ok("manager1 push 127.0.0.1:5000/team/made:1");

    for line in [
        "push 127.0.0.1:5000/team/made:1",
        "push 127.0.0.1:5000/team/nosuch",
        "push -q 127.0.0.1:5000/team/made:1",
        "push swarmlab/web:1.0",
        "pull 127.0.0.1:5000/team/made:1",
        "pull 127.0.0.1:5000/team/made",
        "pull -q 127.0.0.1:5000/team/made:1",
        "pull -a 127.0.0.1:5000/team/made",
        "pull -a 127.0.0.1:5000/team/made:1",
        "pull nosuch",
        "save nosuch",
        "save nosuch:1",
        "login 127.0.0.1:5999 -u a -p b",
        "run --rm --pull never 127.0.0.1:5000/nosuch",
        "run --rm 127.0.0.1:5000/nosuch",
    ] {
        let ours = c.docker(&format!("manager1 {line}"));
        let theirs = docker_client(&c, line);
        assert_eq!((ours.code, ours.out, ours.err), (theirs.code, theirs.out, theirs.err), "{line}");
    }

    let ours = c.docker("manager1 save made:1");
    let theirs = docker_client(&c, "save made:1");
    assert!(theirs.code == Some(0) && ours.out == theirs.out);
}

#[test]
fn nodes_use_registry_credentials_without_exposing_them() {
    needs!(Namespaces);
    let c = with_registry(
        "--secret users -e REGISTRY_AUTH=htpasswd -e REGISTRY_AUTH_HTPASSWD_REALM=lab -e REGISTRY_AUTH_HTPASSWD_PATH=/run/secrets/users",
    );
    let folder = c.user.folder("login");
    let as_ann = format!("manager1 --config {}", folder.display());

    pushing_and_pulling_need_a_login(&c, &as_ann);
    service_keeps_the_credentials_after_logout(&c, &as_ann);
    credentials_are_not_exposed(&c);
}

fn pushing_and_pulling_need_a_login(c: &Cluster, as_ann: &str) {
    c.refused(&format!("{as_ann} push 127.0.0.1:5000/team/made:1"), 1, "no basic auth credentials");
    c.refused(&format!("{as_ann} login -u ann -p wrong 127.0.0.1:5000"), 1, "401 Unauthorized");

    let done = c.feed(&format!("{as_ann} login -u ann --password-stdin 127.0.0.1:5000"), b"secret\n");
    assert!(
        done.code == Some(0) && done.out == "Login Succeeded\n" && done.err.contains("stored unencrypted"),
        "{done:?}"
    );
    c.ok(&format!("{as_ann} push 127.0.0.1:5000/team/made:1"));
    c.refused("worker1 pull 127.0.0.1:5000/team/made:1", 1, "no basic auth credentials");
}

fn service_keeps_the_credentials_after_logout(c: &Cluster, as_ann: &str) {
    c.ok(&format!(
        "{as_ann} service create -d --name all --mode global --with-registry-auth 127.0.0.1:5000/team/made:1"
    ));
    c.ok(&format!("{as_ann} logout 127.0.0.1:5000"));
    let replicas = "manager1 service ls --filter name=all --format {{.Replicas}}";
    c.until(replicas, |out| out == "3/3");

    // The service keeps its registry credentials when it is updated by a user who isn't logged in.
    c.ok("manager1 service update -d --env-add A=b all");
    c.until("manager1 service inspect --format '{{.UpdateStatus.State}}' all", |out| out == "completed");
    c.until(replicas, |out| out == "3/3");
}

fn credentials_are_not_exposed(c: &Cluster) {
    // The credentials aren't on any disk in plain text: Raft logs are encrypted, and agents store tasks without them.
    // This is how the encoded credentials start: `{"username":"ann"` in Base64.
    let encoded_login = "eyJ1c2VybmFtZSI6ImFubiI";
    let found = std::process::Command::new("grep").args(["-rlaF", encoded_login]).arg(c.user.state()).output().unwrap();
    // `grep` may exit with 2, because an ordinary user can't read all of the containers' files.
    assert!(found.stdout.is_empty() && found.status.code() != Some(0), "{found:?}");

    // The API doesn't return them either.
    let shown = c.user.sh("manager1", "docker service inspect all; docker inspect $(docker ps -q)");
    assert!(
        shown.contains("team/made") && !shown.contains("PullOptions") && !shown.contains("registry_login"),
        "{shown}"
    );
}

#[test]
fn an_image_that_was_pulled_by_digest_is_listed_and_pruned() {
    needs!(Namespaces);
    const REPOSITORY: &str = "127.0.0.1:5000/app";
    let c = Cluster::one(1, 0);
    c.ok("manager1 run -d -p 5000:5000 swarmlab/registry:1.0");
    let built_in = c.ok("manager1 images -q");

    // The image adds no layer, so only its settings distinguish it from a built-in one.
    c.user.sh(
        "manager1",
        &format!(
            "mkdir app; printf 'FROM swarmlab/tools:1.0\nENV V=1' >app/Dockerfile; docker build -t {REPOSITORY} app"
        ),
    );
    let pushed = c.until(&format!("manager1 push {REPOSITORY}"), |_| true);
    let digest = pushed.split(' ').find(|word| word.starts_with("sha256:")).unwrap();
    let pinned = format!("{REPOSITORY}@{digest}");
    let list = |name: &str| {
        c.ok(&format!("manager1 images --digests --format {{{{.Repository}}}}:{{{{.Tag}}}}@{{{{.Digest}}}} {name}"))
    };
    assert_eq!(list(&format!("{REPOSITORY}:latest")), format!("{REPOSITORY}:latest@{digest}"));

    c.ok(&format!("manager1 rmi {REPOSITORY}"));
    c.ok(&format!("manager1 pull {pinned}"));
    for name in [REPOSITORY, &pinned, "127.0.0.1:5000/*"] {
        assert_eq!(list(name), format!("{REPOSITORY}:<none>@{digest}"), "{name}");
    }
    c.ok("manager1 image prune -f");
    assert_eq!(c.ok("manager1 images -q"), built_in);

    // A tag in another repository neither shows the digest nor keeps the image from `prune --all`.
    c.ok(&format!("manager1 pull {pinned}"));
    c.ok(&format!("manager1 tag {pinned} other:1"));
    assert_eq!(list("other"), "other:1@<none>");
    c.ok("manager1 image prune --all -f");
    assert_eq!(c.ok("manager1 images -q"), built_in);
}
