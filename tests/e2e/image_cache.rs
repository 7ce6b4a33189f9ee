//! Tests pulling outside images into labs through the user's image cache, and `swarmlab image`.
#![allow(clippy::unwrap_used)]
#![cfg(target_arch = "x86_64")]

mod bad_pulls;

use std::fs;
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::Command;

use crate::image::{archive, layer, program, sha256};
use crate::support::{Cluster, CommandResult, Fault, Hub, User, users, write_program};

/// Machine code that calls `pause()` in a loop.
const WAIT: [u8; 12] = [0xb8, 34, 0, 0, 0, 0x0f, 0x05, 0xeb, 0xf7, 0x90, 0x90, 0x90];
/// Machine code for `exit(1)`.
const FAIL: [u8; 12] = [0xb8, 60, 0, 0, 0, 0xbf, 1, 0, 0, 0, 0x0f, 0x05];

/// A user with an empty image cache, for whom `hub` is Docker Hub. The cluster isn't running yet.
struct Machine {
    c: Cluster,
    home: PathBuf,
    hub: String,
}

impl Machine {
    fn new(mut user: User, hub: &Hub) -> Self {
        let home = user.folder("home");
        user.env = ["HOME", "XDG_CACHE_HOME", "XDG_CONFIG_HOME"].map(|name| (name, home.clone().into())).into();
        user.env.extend([("SWARMLAB_OFFLINE", "".into()), ("DOCKER_CONFIG", home.clone().into())]);
        user.env.push(("PATH", format!("{}:/usr/bin:/bin", home.display()).into()));
        user.seed_cache(&home);
        let machine = Self { c: Cluster { user }, home, hub: hub.address.clone() };
        machine.configure("");
        machine
    }

    fn one(hub: &Hub) -> Self {
        Self::new(users().pop().unwrap(), hub)
    }

    fn configure(&self, settings: &str) {
        self.write("swarmlab/images.toml", format!("docker_hub = \"http://{}\"\n{settings}", self.hub));
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        write_program(&self.home.join(name), content.as_ref());
    }

    /// Runs `swarmlab`, which must exit with `code` and print `words`. Returns all its output.
    #[track_caller]
    fn says(&self, line: &str, code: i32, words: &str) -> String {
        let mut command = self.c.user.command(&line.split(' ').collect::<Vec<_>>());
        let done = CommandResult::of(command.current_dir(&self.home).output().unwrap());
        let output = format!("{}{}", done.out, done.err);
        assert!(
            done.code == Some(code) && output.contains(words),
            "as {}: {line}: wanted {words:?}: {done:?}",
            self.c.user.name()
        );
        output
    }

    /// Returns an `unshare` command that runs in the home directory, with the environment that `swarmlab` gets.
    fn unshare(&self, args: &[&str]) -> Command {
        let swarmlab = self.c.user.command(&[]);
        let mut command = Command::new("unshare");
        command.args(args).current_dir(&self.home);
        command.envs(swarmlab.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command
    }

    fn names(&self) -> Vec<String> {
        let listed = self.says("image ls", 0, "");
        listed
            .lines()
            .filter(|line| line.contains("sha256:"))
            .map(|line| line.split(' ').next().unwrap().into())
            .collect()
    }

    /// Counts the files with this name in the cache and on the nodes' disks.
    fn copies_of(&self, name: &str) -> usize {
        let found = Command::new("find").arg(&self.home).arg(self.c.user.state()).args(["-name", name]).output();
        found.unwrap().stdout.iter().filter(|byte| **byte == b'\n').count()
    }

    /// Returns whether the nodes have a full range of user IDs, instead of only root.
    fn has_subordinate_ids(&self) -> bool {
        self.c.user.sh("worker1", "cat /proc/self/uid_map").contains("65536")
    }

    /// Counts the temporary files in the cache.
    fn leftovers(&self) -> usize {
        fs::read_dir(self.home.join("swarmlab/images/tmp")).unwrap().count()
    }
}

/// Returns a layer with one file of this size that belongs to user 101.
fn data(name: &str, size: usize) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(size as u64);
    header.set_mode(0o600);
    header.set_uid(101);
    header.set_gid(101);
    header.set_mtime(1);
    tar.append_data(&mut header, name, &vec![7; size][..]).unwrap();
    tar.into_inner().unwrap()
}

fn hub_with_nginx() -> (Hub, String) {
    let hub = Hub::start();
    let digest = hub.publish("library/nginx:latest", "amd64", &[&layer(&program(WAIT)), &data("page", 5000)]);
    (hub, digest)
}

#[test]
fn five_nodes_cost_one_download_and_one_copy_and_then_work_offline() {
    needs!(Namespaces, LocalDisk);
    for user in users() {
        let (hub, digest) = hub_with_nginx();
        let m = Machine::new(user, &hub);
        m.says("cluster up c --workers 4", 0, "");

        let created = m.c.docker("manager1 service create -d --name web --replicas 5 nginx");
        assert_eq!((created.code, &*created.err), (Some(0), ""));
        m.c.until("manager1 service ls --format {{.Replicas}}", |out| out == "5/5");
        let image = m.c.ok("manager1 service inspect --format {{.Spec.TaskTemplate.ContainerSpec.Image}} web");
        assert_eq!(image, format!("nginx:latest@{digest}"));

        let requests = hub.take_requests();
        let count = |start: &str| requests.iter().filter(|line| line.starts_with(start)).count();
        assert_eq!(count("GET /v2/library/nginx/blobs/"), 3, "two layers and the configuration: {requests:?}");
        assert_eq!(count("GET /v2/library/nginx/manifests/"), 2, "the index and the manifest: {requests:?}");
        assert_eq!((m.copies_of("page"), m.names()), (1, vec!["nginx:latest".to_owned()]));

        // A new cluster gets the image from the cache while the registry is down.
        hub.set_fault(Some(Fault::Down));
        m.says("cluster down c", 0, "");
        m.says("cluster up c --workers 1", 0, "");
        assert!(m.c.ok("worker1 pull nginx").contains(&format!("Digest: {digest}")));
        m.c.ok("worker1 run -d --name one nginx");
        shared_layers_work_like_the_nodes_own(&m);
    }
}

fn shared_layers_work_like_the_nodes_own(m: &Machine) {
    // A shared layer is as good as the node's own: it keeps its owners, and can be saved and built on.
    let copied = m.c.command("worker1", &["cp", "one:/page", "-"]).output().unwrap().stdout;
    let owner = tar::Archive::new(&copied[..]).entries().unwrap().next().unwrap().unwrap().header().uid().unwrap();
    assert_eq!(owner, if m.has_subordinate_ids() { 101 } else { 0 }, "as {}", m.c.user.name());

    m.c.user.sh("worker1", "docker save nginx >/tmp/saved && printf 'FROM nginx\nENV A=b' | docker build -q -");
    m.c.user.sh("worker1", "docker rm -f one && docker image prune -af && docker load </tmp/saved");
    assert_eq!(m.copies_of("page"), 2, "the node's removal left the cache alone, and its load made a copy");
}

#[test]
fn without_a_network_every_command_names_the_way_to_get_an_image() {
    needs!(Namespaces);
    let (hub, _) = hub_with_nginx();
    hub.set_fault(Some(Fault::Down));
    let m = Machine::one(&hub);
    m.says("cluster up c", 0, "");
    let advice = "run `swarmlab image pull nginx:latest` outside the lab";
    m.c.refused("manager1 run nginx", 125, advice);
    m.c.refused("manager1 service create -d nginx", 0, advice);
    let deployed = m.c.feed("manager1 stack deploy -d -c - shop", b"services: {web: {image: nginx}}");
    assert!(deployed.err.contains(advice), "{deployed:?}");
    assert!(m.c.feed("manager1 build -", b"FROM nginx").err.contains(advice));
    m.says("image pull nginx", 2, "swarmlab image load FILE");
    // An image that the node has needs no advice.
    m.c.ok("manager1 tag swarmlab/web:1.0 mine");
    assert!(!m.c.docker("manager1 service create -d mine").err.contains("swarmlab image"));

    // The stack's service starts once the registry is back.
    hub.set_fault(None);
    m.c.until("manager1 service ls --filter name=shop --format {{.Replicas}}", |out| out == "1/1");
}

#[test]
fn a_node_reaches_only_the_registries_that_the_user_allows() {
    needs!(Namespaces);
    let (hub, _) = hub_with_nginx();
    let m = Machine::one(&hub);
    let other = Hub::start();
    other.publish("library/tool:1", "amd64", &[&layer(&program(WAIT))]);
    m.says("cluster up c", 0, "");

    // With the default settings, none of these commands may send a request to either registry.
    let pull_tool = format!("manager1 pull {}/library/tool:1", other.address);
    m.c.refused(&pull_tool, 1, "connection refused");
    m.c.refused(&format!("manager1 login -u ann -p secret {}", other.address), 1, "connection refused");
    m.c.refused("manager1 pull registry.invalid/tool", 1, "only if it is in the list `allow` in");
    m.c.refused("manager1 pull swarmlab/web:9", 1, "has this name and tag, and swarmlab/web:9 is not on this node");
    m.c.ok("manager1 pull swarmlab/web:1.0");
    m.says("image pull swarmlab/web:9", 2, "reserved for the built-in images");
    assert_eq!((hub.take_requests(), other.take_requests()), (vec![], vec![]));

    m.configure(&format!("allow = [\"{}\"]", other.address));
    m.c.ok(&pull_tool);

    // A misspelled setting is reported.
    m.configure("alow = []");
    m.c.refused("manager1 pull nginx", 1, "images.toml: line 2: unknown field `alow`");
}

#[test]
fn a_mirror_is_tried_first_and_may_be_down() {
    needs!(Namespaces);
    let (hub, _) = hub_with_nginx();
    let (mirror, _) = hub_with_nginx();
    hub.publish("library/redis:7", "amd64", &[&data("redis", 1)]);
    let m = Machine::one(&hub);
    let closed = TcpListener::bind("127.0.0.1:0").unwrap();
    let down = closed.local_addr().unwrap();
    std::thread::spawn(move || closed.incoming().for_each(drop));
    m.configure(&format!("mirrors = [\"http://{down}\", \"http://{}/\"]", mirror.address));
    m.says("image pull nginx", 0, "Pull complete");
    assert_eq!(hub.take_requests(), [] as [&str; 0]);
    m.says("image pull redis:7", 0, "Cached redis:7@sha256:");
}

#[test]
fn a_strict_cluster_uses_the_cache_but_never_downloads() {
    needs!(Root, Cgroups);
    let (hub, _) = hub_with_nginx();
    let m = Machine::new(users().remove(0), &hub);
    m.says("cluster up c --strict", 0, "");
    m.c.refused("manager1 pull nginx", 1, "this lab is offline and never downloads images");
    assert_eq!(hub.take_requests(), [] as [&str; 0]);
    m.says("image pull nginx", 0, "");
    hub.take_requests();
    m.c.ok("manager1 run -d nginx");
    assert_eq!(hub.take_requests(), [] as [&str; 0]);
}

#[test]
fn a_bad_download_is_explained_and_leaves_the_cache_valid() {
    needs!(Namespaces);
    let (hub, _) = hub_with_nginx();
    hub.publish("library/pi:1", "arm64", &[&data("pi", 1)]);
    hub.publish("library/junk:1", "amd64", &[&[1; 2000]]);
    let m = Machine::one(&hub);

    for (fault, image, words) in [
        (None, "nginx:nosuch", "manifest for nginx:nosuch not found"),
        (None, "ann/app", "pull access denied for ann/app, repository does not exist or may require 'docker login'"),
        (None, "pi:1", "no matching manifest for linux/amd64"),
        (None, "junk:1", "failed to extract layer sha256:"),
        (Some(Fault::RateLimit), "nginx", "(try again in 360 min)"),
        (Some(Fault::Corrupt), "nginx", "filesystem layer verification failed for digest"),
        (Some(Fault::Cut), "nginx", "unexpected EOF"),
    ] {
        hub.set_fault(fault);
        m.says(&format!("image pull {image}"), 2, words);
        assert_eq!((m.names().len(), m.leftovers(), m.copies_of("layer.json")), (0, 0, 0), "{words}");
    }

    hub.set_fault(None);
    concurrent_pulls_download_each_missing_blob_once(&m, &hub);
    pruning_repairs_a_damaged_index(&m);
}

fn concurrent_pulls_download_each_missing_blob_once(m: &Machine, hub: &Hub) {
    hub.take_requests();
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| m.says("image pull nginx", 0, "Cached"));
        }
    });
    assert_eq!(hub.take_requests().iter().filter(|line| line.contains("/blobs/")).count(), 2, "three pulls at once");
}

fn pruning_repairs_a_damaged_index(m: &Machine) {
    m.write("swarmlab/images/index.json", "{");
    m.says("image ls", 2, "run `swarmlab image prune --all`");
    m.says("image prune --all", 0, "Freed 5.13kB");
    m.says("image pull nginx", 0, "Cached");
}

#[test]
fn a_private_image_needs_the_nodes_or_the_users_credentials() {
    needs!(Namespaces);
    let hub = Hub::start();
    for name in ["ann/one:latest", "ann/two:latest"] {
        hub.publish(name, "amd64", &[&data(name, 1)]);
    }
    let m = Machine::one(&hub);
    m.says("cluster up c", 0, "");
    m.says("cluster exec c manager1 docker login -u ann -p wrong", 1, "failed with status: 401 Unauthorized");
    m.says("cluster exec c manager1 docker login -u ann -p secret", 0, "Login Succeeded");
    m.says("cluster exec c manager1 docker pull ann/one", 0, "Downloaded newer image");

    // The user's configuration names a credential helper that isn't installed yet.
    m.write("config.json", r#"{"credsStore": "test"}"#);
    m.says(
        "image pull ann/two",
        2,
        "Pulling without credentials: error getting credentials from docker-credential-test",
    );

    // With the helper, the password goes into its file `kept` instead of the configuration.
    let helper = "#!/bin/sh\ncd ~; case $1 in store) cat >kept ;; get) cat kept ;; erase) rm kept ;; esac";
    m.write("docker-credential-test", helper);
    m.c.ok(&format!("manager1 --config {} login -u ann -p secret", m.home.display()));
    assert!(!fs::read_to_string(m.home.join("config.json")).unwrap().contains("\"auth\""));

    // The user's own credentials are never used on a node's behalf.
    m.says("cluster exec c manager1 docker logout", 0, "");
    m.says("cluster exec c manager1 docker pull ann/two", 1, "pull access denied");
    m.says("image pull ann/two", 0, "Cached");
    m.says("cluster exec c manager1 docker pull ann/two", 0, "Downloaded newer image");

    m.c.ok(&format!("manager1 --config {} logout", m.home.display()));
    assert!(!m.home.join("kept").exists());
}

#[test]
fn an_image_with_repeated_empty_layers_is_saved_loaded_and_run() {
    needs!(Namespaces);
    let hub = Hub::start();
    hub.publish("library/gaps:latest", "amd64", &[&[0; 1024], &layer(&program(WAIT)), &[], &[0; 1024]]);
    let m = Machine::one(&hub);
    for line in
        ["image pull gaps", "image save -o gaps.tar gaps", "image prune --all", "image load gaps.tar", "cluster up c"]
    {
        m.says(line, 0, "");
    }
    m.c.ok("manager1 run -d gaps");
}

#[test]
fn the_cache_evicts_unused_images_to_stay_within_its_limit() {
    needs!(Namespaces, LocalDisk);
    let hub = Hub::start();
    for (name, size) in [("a", 400_000), ("b", 400_000), ("c", 400_000), ("d", 700_000), ("huge", 1_100_000)] {
        hub.publish(&format!("library/{name}:latest"), "amd64", &[&layer(&program(WAIT)), &data(name, size)]);
    }

    let m = Machine::one(&hub);
    m.configure("max_size = \"1MB\"");
    m.says("cluster up c", 0, "");
    m.c.ok("manager1 pull a");
    m.says("image pull b c", 0, "");
    assert_eq!(m.names(), ["a:latest", "c:latest"], "a is older than b, but a node has it");

    for name in ["huge", "d"] {
        m.says(&format!("image pull {name}"), 2, "limited to 1 MB: remove images with `swarmlab image rm`, or raise");
        assert_eq!(m.copies_of(name), 0);
        assert_eq!(m.names(), ["a:latest", "c:latest"], "evicting c wouldn't have made room");
    }

    // A node can still run an image that was removed from the cache.
    m.says("image rm a nosuch", 2, "nosuch:latest isn't in the image cache");
    m.says("image rm a", 0, "Labs still use another 400kB");
    m.c.ok("manager1 run -d a");

    m.says("cluster down c", 0, "");
    m.says("image prune --all", 0, "");
    assert_eq!((m.names().len(), m.copies_of("layer.json")), (0, 0));
}

#[test]
fn an_image_is_not_evicted_if_the_new_one_needs_its_layers() {
    needs!(Namespaces);
    let hub = Hub::start();
    let base = data("base", 400_000);
    hub.publish("library/base:latest", "amd64", &[&base]);
    hub.publish("library/other:latest", "amd64", &[&data("other", 400_000)]);
    for (name, size) in [("large", 700_000), ("small", 300_000)] {
        hub.publish(&format!("library/{name}:latest"), "amd64", &[&base, &data(name, size)]);
    }

    let m = Machine::one(&hub);
    m.configure("max_size = \"1MB\"");
    m.says("image pull base other", 0, "");
    m.says("image pull large", 2, "limited to 1 MB");
    assert_eq!(m.names(), ["base:latest", "other:latest"]);
    m.says("image pull small", 0, "");
    assert_eq!(m.names(), ["base:latest", "small:latest"]);
}

#[test]
fn a_cached_image_survives_gaining_subordinate_ids_and_losing_them_is_explained() {
    needs!(Namespaces);
    for user in users() {
        let (hub, _) = hub_with_nginx();
        let m = Machine::new(user, &hub);
        m.says("image pull nginx", 0, "");
        m.configure("offline = true");
        m.says("cluster up c", 0, "");
        // Move the layers to where they would be if the other kind of user namespace had extracted them.
        let [owners, root] = ["owners", "root"].map(|kind| m.home.join("swarmlab/images/layers").join(kind));
        if owners.exists() {
            fs::rename(owners, root).unwrap();
            m.c.ok("manager1 run -d nginx");
        } else {
            fs::rename(root, owners).unwrap();
            m.c.refused("manager1 pull nginx", 1, "The cached copy needs subordinate user IDs");
        }
    }
}

#[test]
fn a_node_pulls_an_image_again_after_the_cache_was_emptied_by_hand() {
    needs!(Namespaces, LocalDisk);
    let (hub, _) = hub_with_nginx();
    let m = Machine::one(&hub);
    m.says("cluster up c", 0, "");
    m.c.ok("manager1 create --name old nginx");
    let emptied = Command::new("sh")
        .args(["-c", "rm -r layers/* index.json"])
        .current_dir(m.home.join("swarmlab/images"))
        .status();
    assert!(emptied.unwrap().success());
    m.c.refused("manager1 start old", 1, "deleted from the image cache: pull the image again");
    m.c.ok("manager1 run -d nginx");
    m.c.ok("manager1 start old");
}

#[test]
fn one_file_takes_images_and_their_digests_to_a_machine_without_a_network() {
    needs!(Namespaces);
    let (hub, digest) = hub_with_nginx();
    let teacher = Machine::new(users().remove(0), &hub);
    let student = Machine::one(&hub);

    teacher.says("image pull nginx", 0, "");
    teacher.says("image save -o class.tar nginx redis", 2, "redis:latest isn't in the image cache");
    assert!(!teacher.home.join("class.tar").exists());
    teacher.says("image save -o class.tar nginx", 0, "Wrote class.tar");
    let file = fs::read(teacher.home.join("class.tar")).unwrap();
    hub.take_requests();

    for (content, words) in [(&file[..file.len() / 2], "cannot load class.tar"), (&[], "the archive is empty")] {
        student.write("class.tar", content);
        student.says("image load class.tar", 2, words);
        assert_eq!((student.names().len(), student.leftovers()), (0, 0));
    }

    student.write("class.tar", &file);
    student.says("image load class.tar", 0, "Loaded nginx:latest");
    student.says("cluster up c", 0, "");
    student.c.ok(&format!("manager1 run -d nginx@{digest}"));
    student.c.ok("manager1 service create -d --name web nginx");
    student.c.until("manager1 service ls --format {{.Replicas}}", |out| out == "1/1");
    assert_eq!(hub.take_requests(), [] as [&str; 0], "a loaded image is never looked up");

    // Plain `docker load` accepts the same file.
    assert!(student.c.feed("manager1 load", &file).out.contains("Loaded image: nginx:latest"));
}

#[test]
fn images_are_imported_from_the_users_own_docker() {
    needs!(Namespaces);
    let hub = Hub::start();
    let layer = layer(&program(FAIL));
    let m = Machine::one(&hub);
    m.says("cluster up c --workers 1", 0, "");
    assert_eq!(m.c.feed("manager1 load", &archive(&layer, &sha256(&layer))).code, Some(0));

    // A script on the PATH makes manager1 stand in for the user's own Docker.
    m.write(
        "docker",
        format!("#!/bin/sh\nexec ../swarmlab docker -H unix://{} \"$@\"", m.c.socket("manager1").display()),
    );
    m.says("image load --from docker nosuch", 2, "No such image: nosuch");
    let id = m.c.ok("manager1 images -q made");
    m.says(&format!("image load --from docker {id}"), 2, "save it by NAME:TAG instead of by ID");
    m.says("image load --from docker made:1", 0, "Loaded made:1");

    // With a single user ID, an outside image's failure names the package that provides more.
    let expects_advice = !m.has_subordinate_ids();
    let run = m.c.docker("worker1 run made:1");
    assert_eq!((run.code, run.err.contains("Install the package uidmap")), (Some(1), expects_advice), "{run:?}");
    m.c.ok("manager1 service create -d --name fails --restart-condition none made:1");
    let error = m.c.until("manager1 service ps fails --no-trunc --format {{.Error}}", |out| out.contains("exit (1)"));
    assert_eq!(error.contains("Install the package uidmap"), expects_advice, "{error}");
}

const WEB_LAB: &str = r#"format_version = 1
title = "Own"
[cluster]
managers = 1
[[step]]
id = "web"
title = "Web"
kind = "exercise"
node = "manager1"
hints = ["docker run"]
solution = ["manager1$ docker run -d --name web nginx"]
reset = ["manager1$ docker rm -f web"]
[[step.check]]
kind = "api"
path = "/containers/web/json"
select = "/State/Status"
expect = "running"
words = "It runs."
"#;

#[test]
fn grading_uses_exactly_the_images_that_the_assignment_lists() {
    needs!(Namespaces);
    let (hub, digest) = hub_with_nginx();
    hub.publish("library/redis:latest", "amd64", &[&layer(&program(WAIT))]);
    let m = Machine::one(&hub);
    write_class(&m);

    // A listed image must have a digest, and must be in the cache.
    let grade = "grade class/submissions --trusted --format json";
    m.write("class/assignment.toml", assignment("nginx"));
    m.says(grade, 2, "NAME:TAG@sha256:DIGEST");
    m.write("class/assignment.toml", assignment(&format!("nginx:latest@{digest}")));
    m.says(grade, 2, &format!("swarmlab image pull nginx:latest@{digest}"));
    m.says(&format!("image pull nginx:latest@{digest} redis"), 0, "");

    // The tag moves on to an image that exits at once.
    hub.publish("library/nginx:latest", "amd64", &[&layer(&program(FAIL))]);
    hub.take_requests();
    m.says(grade, 0, "");

    let grades: serde_json::Value =
        serde_json::from_slice(&fs::read(m.home.join("class/grades/grades.json")).unwrap()).unwrap();
    // Ada's answer runs nginx, and Bob's runs redis.
    let [ada, bob] = [0, 1].map(|student| grades["grades"][student]["points"].as_f64());
    assert_eq!(ada, Some(1.0), "the pinned nginx still runs: {grades:#}");
    assert_eq!(bob, Some(0.0), "redis is cached but not listed: {grades:#}");
    assert_eq!(hub.take_requests(), [] as [&str; 0]);
}

/// Returns an `assignment.toml` that lists one image.
fn assignment(image: &str) -> String {
    format!(
        "format_version = 1\nid = \"week\"\ntitle = \"Week\"\ndue = \"2999-01-01\"\ntime_zone = \"UTC\"\nimages = [\"{image}\"]\n\
         [[exercise]]\nid = \"web\"\nfrom = \"own/web\"\npoints = 1\n"
    )
}

/// Writes an exercise that asks for a running container. Ada answers with nginx, and Bob with redis.
fn write_class(m: &Machine) {
    for folder in ["class", "class/exercises", "class/exercises/own", "class/submissions"] {
        m.c.user.folder(&format!("home/{folder}"));
    }

    m.write("class/roster.csv", "id,name\nada,Ada\nbob,Bob\n");
    m.write("class/secret.txt", "0123456789abcdef0123456789abcdef\n");
    m.write("class/exercises/own/chapter.md", "# Own\n\n```exercise {step=web}\nRun a web server.\n```\n");
    m.write("class/exercises/own/lab.toml", WEB_LAB);

    for (student, image) in [("ada", "nginx"), ("bob", "redis")] {
        let sheet = format!(
            "- Assignment: `week`\n- Student: `{student}`\n\n```console {{step=web}}\n\
                 manager1$ docker run -d --name web {image}\n```\n"
        );
        m.write(&format!("class/submissions/{student}.md"), sheet);
    }
}

#[test]
fn the_first_format_of_the_cache_and_of_its_archives_still_works() {
    needs!(Namespaces);
    let hub = Hub::start();
    let [cached, loaded] = [(); 2].map(|()| Machine::one(&hub));
    cached.write("cache.tar.gz", include_bytes!("../fixtures/images-1/cache.tar.gz"));
    let uid = cached.c.user.uid().unwrap_or(nix::unistd::geteuid().as_raw());
    let unpack = format!("tar -xzf cache.tar.gz -C swarmlab && chown -R {uid} swarmlab/images");
    assert!(Command::new("sh").args(["-c", &unpack]).current_dir(&cached.home).status().unwrap().success());
    loaded.write("images.tar.gz", include_bytes!("../fixtures/images-1/archive.tar.gz"));
    loaded.says("image load images.tar.gz", 0, "Loaded waits:1");
    for m in [cached, loaded] {
        m.configure(include_str!("../fixtures/images-1/images.toml"));
        assert_eq!(m.names(), ["waits:1"]);
        m.says("cluster up c --workers 0", 0, "");
        m.c.ok("manager1 run -d waits:1");
    }
}

#[test]
fn a_full_disk_is_reported_and_leaves_the_cache_valid() {
    needs!(Namespaces);
    let (hub, _) = hub_with_nginx();
    hub.publish("library/big:latest", "amd64", &[&data("big", 3 << 20)]);
    let m = Machine::one(&hub);

    // The disk is a tmpfs in a mount namespace that ends with the script.
    let script = "mkdir -p swarmlab/images && mount -t tmpfs -o size=1m none swarmlab/images && \
                  ! ../swarmlab image pull big >&2 && ls -A swarmlab/images/tmp && ../swarmlab image pull nginx >/dev/null && \
                  ../swarmlab image ls";
    let mut command = m.unshare(&["--map-root-user", "--mount", "sh", "-c", script]);
    if let Some(uid) = m.c.user.uid() {
        std::os::unix::process::CommandExt::uid(&mut command, uid);
    }

    let done = CommandResult::of(command.output().unwrap());
    assert!(done.code == Some(0) && done.err.contains("No space left on device"), "{done:?}");
    // The output starts with the header of `image ls`, so `ls` found no temporary files.
    assert!(
        done.out.starts_with("IMAGE") && done.out.contains("nginx:latest") && !done.out.contains("big"),
        "{done:?}"
    );
}

#[test]
fn a_cache_that_cannot_be_id_mapped_is_copied_to_the_nodes() {
    needs!(Root, LocalDisk);
    let (hub, _) = hub_with_nginx();
    let m = Machine::new(users().remove(0), &hub);
    // ramfs has no ID-mapped mounts. It exists only in the script's mount namespace.
    let script = "mkdir -p swarmlab/images; mount -t ramfs -o mode=755 none swarmlab/images
                  ../swarmlab cluster up c --workers 0 >&2; trap '../swarmlab cluster down c >&2' EXIT
                  ../swarmlab cluster exec c manager1 sh -ec 'docker run -d --name one nginx >&2; docker cp one:/page - | tar -tv --numeric-owner'
                  find . \"$SWARMLAB_STATE_DIR\" -name page | wc -l";

    let done = CommandResult::of(m.unshare(&["--mount", "sh", "-ec", script]).output().unwrap());

    assert_eq!(done.code, Some(0), "{done:?}");
    assert!(done.out.contains(" 101/101 "), "the file keeps its owner: {done:?}");
    assert!(done.out.trim_end().ends_with("page\n2"), "the cache and the node each have a copy: {done:?}");
}
