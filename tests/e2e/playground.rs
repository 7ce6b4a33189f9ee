//! Tests the ways in and out of a playground: `swarmlab cp`, `--share` and `--internet`.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::Path;
use std::process::Command;

use crate::support::{Cluster, CommandResult, eventually, processes, users};

#[test]
fn files_and_directories_are_copied_to_a_node_and_back() {
    needs!(Namespaces);
    for c in Cluster::each(1, 1) {
        let home = c.user.folder("home");
        fs::create_dir_all(home.join("my app/empty")).unwrap();
        fs::write(home.join("my app/실행.sh"), "#!/bin/sh\necho ran").unwrap();
        fs::set_permissions(home.join("my app/실행.sh"), fs::Permissions::from_mode(0o755)).unwrap();
        symlink("/etc/passwd", home.join("my app/link")).unwrap();
        let large: Vec<u8> = (0..1_000_000u32).flat_map(u32::to_le_bytes).collect();
        fs::write(home.join("a:b"), &large).unwrap();

        let copy = |from: &str, to: &str| expect_cp(&c, &home, from, to, 0, "");
        let refused = |from: &str, to: &str, message: &str| expect_cp(&c, &home, from, to, 2, message);

        // Copy a directory, its contents alone, and a file whose name looks like `NODE:PATH`.
        copy("my app", "worker1:");
        copy("my app/.", "worker1:/tmp");
        copy("./a:b", "worker1:~/my app/large");
        assert_eq!(
            c.user.sh("worker1", "'my app/실행.sh'; readlink /tmp/link; ls -d /tmp/empty"),
            "ran\n/etc/passwd\n/tmp/empty\n"
        );

        // Copy them back.
        copy("worker1:my app", "back");
        copy("worker1:my app/large", ".");
        assert!(fs::read(home.join("back/large")).unwrap() == large && fs::read(home.join("large")).unwrap() == large);
        assert!(home.join("back/link").is_symlink() && home.join("back/empty").is_dir());

        refused("worker1:nosuch", "large", "nosuch: No such file or directory");
        assert!(fs::read(home.join("large")).unwrap() == large, "a failed copy replaces nothing");
        refused("worker1:my app/large", "nosuch/", "no such directory");
        refused("large", "worker1:/usr/large", "Read-only file system");
        refused("nosuch", "worker1:", "No such file or directory");
        refused("large", "worker9:", "did you mean `worker1`?");
        refused("large", "other", "exactly one of them must be on a node");
    }
}

/// Runs `swarmlab cp FROM TO` in `dir`. It must exit with `code` and print `message` to standard error.
fn expect_cp(c: &Cluster, dir: &Path, from: &str, to: &str, code: i32, message: &str) {
    let mut command = c.user.command(&["cp", "--cluster", "c", from, to]);
    let done = CommandResult::of(command.current_dir(dir).output().unwrap());
    assert!(done.code == Some(code) && done.err.contains(message), "as {}: {from} {to}: {done:?}", c.user.name());
}

#[test]
fn a_shared_directory_is_writable_on_every_node_and_survives_the_cluster() {
    // Root shares a directory through an ID-mapped mount, which overlayfs doesn't have.
    needs!(Namespaces, LocalDisk);
    for user in users() {
        let c = Cluster { user };
        let is_root = nix::unistd::geteuid().is_root();
        let shared = c.user.folder("work, here");
        if is_root && c.user.uid().is_none() {
            // As with `sudo` in a user's directory.
            chown(&shared, Some(1000), Some(1000)).unwrap();
        }

        let refused = CommandResult::of(c.user.run(&["cluster", "up", "c", "--share", "/nonexistent"]));
        assert!(refused.code == Some(2) && refused.err.contains("No such file"), "{refused:?}");

        c.user.ok(&["cluster", "up", "c", "--workers", "1", "--share", shared.to_str().unwrap()]);
        c.user.sh("manager1", "echo one >/shared/note");
        c.ok("worker1 run --rm -v /shared:/data swarmlab/tools:1.0 sh -c 'echo two >>/data/note'");

        c.user.ok(&["cluster", "down", "c"]);
        assert_eq!(fs::read_to_string(shared.join("note")).unwrap(), "one\ntwo\n");
        assert_eq!(shared.join("note").metadata().unwrap().uid(), shared.metadata().unwrap().uid());
    }
}

/// `$1` is swarmlab. After `shift`, `"$@"` runs swarmlab as the user. Each cluster prints one line: the HTTP
/// status of both URLs from a node, a bridge and an overlay, and 1 if containers use the router's DNS server.
const PROBE_ROUTES: &str = r#"set -e
    ip link set lo up
    ip address add 192.0.2.7/32 dev lo
    printf 'nameserver 192.0.2.7\n' >resolv.conf
    mount --bind resolv.conf /etc/resolv.conf
    "$1" lab-image web --port 8080 >/dev/null 2>&1 &
    trap 'kill $!' EXIT
    curl -s --noproxy '*' -o /dev/null --retry 20 --retry-all-errors --retry-delay 1 http://192.0.2.7:8080/
    shift
    get() { "$@" curl -s -m 5 -o /dev/null -w '%{http_code} ' "$url" || true; }
    for flag in --workers=1 --internet; do
        "$@" cluster up c $flag >/dev/null
        "$@" cluster exec c manager1 docker network create -d overlay --attachable net >/dev/null
        for url in http://192.0.2.7:8080/ http://10.77.0.2:8080/; do
            get "$@" cluster exec c manager1
            get "$@" cluster exec c manager1 docker run --rm swarmlab/tools:1.0
            get "$@" cluster exec c manager1 docker run --rm --network net swarmlab/tools:1.0
        done
        "$@" cluster exec c manager1 docker run --rm swarmlab/tools:1.0 grep -c 10.77.0.3 /etc/resolv.conf || true
        "$@" cluster down c >/dev/null
    done"#;

/// The "internet" is an address in a network namespace of this test, where the whole cluster runs.
#[test]
fn only_a_cluster_that_asks_for_it_has_a_route_out() {
    needs!(Root, Tun, Program("slirp4netns"), Program("ip"));
    for user in users() {
        let c = Cluster { user };
        let swarmlab = c.user.command(&[]);
        let uid = c.user.uid().unwrap_or(0).to_string();

        // The script gets the path of swarmlab, followed by a command that runs swarmlab as the user.
        let mut command = Command::new("unshare");
        command.args(["--net", "--mount", "sh", "-c", PROBE_ROUTES, "sh"]).arg(swarmlab.get_program());
        command.args(["setpriv", "--reuid", &uid, "--regid", &uid, "--clear-groups"]).arg(swarmlab.get_program());
        command.envs(swarmlab.get_envs().filter_map(|(name, value)| Some((name, value?))));
        let done = CommandResult::of(command.current_dir(c.user.folder("home")).output().unwrap());

        // A line has three HTTP statuses for the "internet", three for the router, and 1 if containers use the router's
        // DNS server. curl prints 000 if it can't connect. The router's own address must stay closed, because it would
        // lead to the machine's loopback interface.
        let isolated = "000 000 000 000 000 000 0";
        let with_internet = "200 200 200 000 000 000 1";
        assert_eq!(done.code, Some(0), "as {}: {done:?}", c.user.name());
        assert_eq!(done.out, format!("{isolated}\n{with_internet}\n"), "as {}: {done:?}", c.user.name());
    }

    eventually("slirp4netns exits", || match processes("--cidr=10.77.0.0/24").as_slice() {
        [] => Ok(()),
        left => Err(format!("{left:?}")),
    });
}
