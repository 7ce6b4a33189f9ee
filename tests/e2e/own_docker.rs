//! Tests that labs on the user's own Docker stop and resume as embedded ones do. Each test starts its own `dockerd`.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::private_machine;
use crate::support::{Account, User, eventually, subdirectories, users, within};

const SOCKET: &str = "/run/docker.sock";
const CHAPTER: &str = include_str!("../fixtures/release-0.2.0/course/book/src/chapter-7.md");
const LAB: &str = include_str!("../fixtures/release-0.2.0/course/labs/chapter-7/lab.toml");

/// A Docker Engine on the default socket of a private machine.
struct Dockerd {
    dir: tempfile::TempDir,
    process: Option<Child>,
}

impl Dockerd {
    fn start(&mut self) {
        let config = self.dir.path().join("daemon.json");
        fs::write(&config, "{}").unwrap();
        let log = self.dir.path().join("log");

        let mut command = Command::new("dockerd");
        command.arg("--config-file").arg(config).arg("--data-root").arg(self.dir.path().join("data"));
        self.process = Some(command.stdout(Stdio::null()).stderr(fs::File::create(&log).unwrap()).spawn().unwrap());

        // On a busy machine, a restart of Docker can take many seconds.
        within(Duration::from_mins(1), "dockerd listens", || {
            let log = fs::read_to_string(&log).unwrap();
            if log.contains("API listen") { Ok(()) } else { Err(log) }
        });
        fs::set_permissions(SOCKET, fs::Permissions::from_mode(0o666)).unwrap();
    }

    fn stop(&mut self) {
        if let Some(mut process) = self.process.take() {
            kill(Pid::from_raw(process.id().cast_signed()), Signal::SIGTERM).unwrap();
            process.wait().unwrap();
        }
    }
}

impl Drop for Dockerd {
    fn drop(&mut self) {
        self.stop();
    }
}

#[track_caller]
fn with_docker(test: impl FnOnce(&mut Dockerd) + Send) {
    if test_skip::require_program("dockerd") {
        private_machine::run(|| {
            let mut docker = Dockerd { dir: tempfile::tempdir().unwrap(), process: None };
            docker.start();
            test(&mut docker);
        });
    }
}

fn learner(user: User) -> Account {
    let mut account = Account::new(user);
    account.user.env.push(("DOCKER_HOST", format!("unix://{SOCKET}").into()));
    account.user.env.push(("XDG_CACHE_HOME", account.home.join(".cache").into()));

    account.write("book/src/SUMMARY.md", "");
    account.write("book/src/chapter-7.md", CHAPTER);
    account.write("labs/chapter-7/lab.toml", LAB);
    account
}

/// Opens the lab, and creates one of everything that must survive a stop.
fn work(account: &Account, engine: &str) {
    account.expect(&format!("start 7 --engine {engine}"), 0, &[]);
    let script = "exec >/dev/null; set -e; docker swarm init; echo notes >notes
        docker service create --detach --name web --replicas 2 swarmlab/web:1.0
        docker run -d --name keeper -v mine:/data swarmlab/web:1.0
        docker exec keeper sh -c 'echo volume >/data/file; chown 101 /data/file; echo layer >/written'";
    account.expect_on_manager(script, "");

    account.write("greeting", "hello");
    account.expect("cp greeting worker1:", 0, &[]);
    account.expect("shell worker1 -- swarmlab check note", 0, &["says hello"]);
    account.expect("fault block worker1 --port 9999/tcp", 0, &[]);
}

/// Resumes the lab without naming its engine, and looks for everything that [`work`] created.
fn resume(account: &Account, engine: &str) {
    account.expect("start", 0, &["Resumed chapter-7 where you left off"]);
    account.expect("cluster ls", 0, &[&format!(" {engine} ")]);

    let files = "cat notes && docker exec keeper sh -c 'cat /data/file /written; stat -c %u /data/file'";
    account.expect_on_manager(files, "notes\nvolume\nlayer\n101");
    account.expect_on_manager("docker service ls --format '{{.Name}} {{.Replicas}}'", "web 2/2");
    account.expect("shell worker1 -- cat greeting", 0, &["hello"]);
    account.expect("fault ls", 0, &["9999/tcp"]);

    let status: serde_json::Value = serde_json::from_str(&account.expect("status --format json", 0, &[])).unwrap();
    assert_eq!(status["steps"][2]["state"], "done");
}

fn discard(account: &Account) {
    account.expect("stop --discard", 0, &["Deleted the cluster"]);

    for list in ["ps -aq", "volume ls -q", "image ls -q", "network ls -q --filter type=custom"] {
        assert_eq!(account.expect(&format!("docker {list}"), 0, &[]), "", "{list}");
    }
    for dir in [account.labs(), account.runtime(), account.user.state()] {
        assert_eq!(subdirectories(&dir), [] as [&str; 0], "{}", dir.display());
    }
}

#[test]
fn a_lab_resumes_after_stop_and_a_discarded_one_leaves_nothing() {
    with_docker(|_| {
        for account in users().into_iter().map(learner) {
            work(&account, "docker");
            account.expect("stop", 0, &["resume where you left off"]);
            assert_eq!(account.expect("docker ps -aq", 0, &[]), "");

            account.expect("start --engine embedded", 2, &["created with `--engine docker`"]);
            resume(&account, "docker");
            discard(&account);
        }
    });
}

#[test]
fn a_lab_in_a_configured_state_directory_resumes_and_starts_over_on_its_own_engine() {
    with_docker(|_| {
        let mut account = learner(users().pop().unwrap());
        account.state_dir = Some(account.user.state());
        work(&account, "docker");
        account.expect("stop", 0, &[]);
        resume(&account, "docker");

        account.expect("start --fresh --yes", 0, &[]);
        account.expect("cluster ls", 0, &[" docker "]);
        account.expect_on_manager("ls", "");
        account.expect("stop", 0, &[]);
        discard(&account);
    });
}

#[test]
fn a_lab_resumes_after_docker_restarts_and_nothing_is_lost_while_it_is_down() {
    with_docker(|docker| {
        let account = learner(users().pop().unwrap());
        work(&account, "docker");

        docker.stop();
        eventually("the lab powers off", || {
            let clusters = account.expect("cluster ls", 0, &[]);
            if clusters.contains("No clusters") { Ok(()) } else { Err(clusters) }
        });
        account.expect("start", 2, &["Docker isn't running"]);
        account.expect("stop --discard", 2, &["Docker isn't running", "sudo rm -r"]);

        docker.start();
        resume(&account, "docker");
        discard(&account);
    });
}

#[test]
fn a_lab_resumes_after_a_logout_and_after_its_processes_are_killed() {
    with_docker(|_| {
        let account = learner(users().pop().unwrap());
        work(&account, "docker");

        account.log_out();
        resume(&account, "docker");
        account.cut_power();
        resume(&account, "docker");
        discard(&account);
    });
}

#[test]
fn nodes_can_read_their_files_whatever_the_users_umask() {
    with_docker(|_| {
        // The private machine's thread has its own umask.
        nix::sys::stat::umask(nix::sys::stat::Mode::from_bits_truncate(0o077));
        let account = learner(users().pop().unwrap());
        account.write("labs/chapter-7/fixtures/menu", "tea");

        account.expect("start 7 --engine docker", 0, &[]);
        account.expect_on_manager("id -un && cat /lab/menu", "root\ntea");
    });
}

#[test]
fn a_lab_on_the_dockerd_engine_resumes_too() {
    if test_skip::require_program("dockerd") {
        private_machine::run(|| {
            let account = learner(users().remove(0));
            work(&account, "dockerd");
            account.expect("stop", 0, &["resume where you left off"]);
            resume(&account, "dockerd");
        });
    }
}

#[test]
fn dockerd_keeps_its_heartbeat_along_with_its_election_timeout() {
    if test_skip::require_program("dockerd") {
        private_machine::run(|| {
            let account = Account::new(users().remove(0));
            account.expect("start chapter-11 --engine dockerd", 0, &[]);
            account.expect("shell manager1 -- docker info", 0, &["Heartbeat Period: 5 seconds"]);
            account.expect("stop --discard", 0, &["Deleted the cluster"]);
        });
    }
}

/// Returns an archive of `made:1`, whose files only root could normally extract and read.
fn image_with_protected_files() -> Vec<u8> {
    let mut layer = tar::Builder::new(Vec::new());
    for (path, kind, mode) in [("locked", tar::EntryType::Directory, 0o555), ("locked/key", tar::EntryType::Regular, 0)]
    {
        let contents = if kind.is_file() { "secret" } else { "" };
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_uid(101);
        header.set_gid(101);
        header.set_size(contents.len() as u64);
        layer.append_data(&mut header, path, contents.as_bytes()).unwrap();
    }

    let layer = layer.into_inner().unwrap();
    crate::image::archive(&layer, &crate::image::sha256(&layer))
}

fn use_cached_image(account: &Account) {
    account.write("made.tar", image_with_protected_files());
    account.expect("image load made.tar", 0, &["made:1"]);

    pulled_image_survives_a_power_cut(account);
    container_keeps_its_files_after_its_image_leaves_the_cache(account);

    discard(account);
}

fn pulled_image_survives_a_power_cut(account: &Account) {
    account.expect("cluster up play --engine docker", 0, &[]);
    account.expect("cluster exec play manager1 docker pull made:1", 0, &[]);
    account.expect("fault kill manager1 --cluster play", 0, &[]);
    account.expect("fault start manager1 --cluster play", 0, &[]);
    account.expect("cluster exec play manager1 docker image ls", 0, &["made"]);
    account.expect("cluster down play", 0, &[]);
}

fn container_keeps_its_files_after_its_image_leaves_the_cache(account: &Account) {
    account.expect("start 7 --engine docker", 0, &[]);
    account.expect("shell manager1 -- docker create --name one made:1", 0, &[]);
    account.expect("stop", 0, &[]);
    account.expect("image rm made:1", 0, &[]);
    account.expect("start", 0, &["Resumed"]);

    // The file still has the owner (101) and mode (0) that the image gave it.
    let inspect = "docker cp one:/locked/key - | tar -x && stat -c '%u %a' key && cat key";
    account.expect_on_manager(inspect, "101 0\nsecret");
}

#[test]
fn labs_and_playgrounds_get_images_from_the_cache() {
    with_docker(|_| users().into_iter().for_each(|user| use_cached_image(&learner(user))));
}

#[test]
fn a_user_who_cannot_create_namespaces_has_the_cache_and_resumable_labs() {
    with_docker(|_| {
        // The kernel refuses to create a user namespace in a chroot, even one that shows the same files.
        let flags = nix::mount::MsFlags::MS_BIND | nix::mount::MsFlags::MS_REC;
        fs::create_dir("/run/root").unwrap();
        nix::mount::mount(Some("/"), "/run/root", None::<&str>, flags, None::<&str>).unwrap();
        nix::unistd::chroot("/run/root").unwrap();

        let account = learner(users().pop().unwrap());
        account.expect("start 7", 2, &["--engine docker"]);
        use_cached_image(&account);
    });
}
