//! Tests creating images on a node with `docker build`, `commit` and `import`, including cleanup after failures.
#![allow(clippy::unwrap_used)]

use std::process::{Child, Stdio};

use crate::support::Cluster;

/// A path, its type, and a file's content or a link's target.
type Entry<'a> = (&'a str, tar::EntryType, &'a str);

const FILE: tar::EntryType = tar::EntryType::Regular;

/// Builds a tar archive manually, because the `tar` crate's builder refuses to write unsafe entries.
fn archive(entries: &[Entry<'_>]) -> Vec<u8> {
    let mut archive = Vec::new();
    for (name, kind, text) in entries {
        let mut header = tar::Header::new_gnu();
        let raw_fields = header.as_old_mut();
        raw_fields.name[..name.len()].copy_from_slice(name.as_bytes());
        let (content, link_target) = if *kind == FILE { (text.as_bytes(), "") } else { (&b""[..], *text) };
        raw_fields.linkname[..link_target.len()].copy_from_slice(link_target.as_bytes());

        header.set_entry_type(*kind);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(1_700_000_000);
        header.set_size(content.len() as u64);
        header.set_cksum();

        archive.extend_from_slice(header.as_bytes());
        archive.extend_from_slice(content);
        archive.resize(archive.len().next_multiple_of(512), 0);
    }

    // Two empty blocks end the archive.
    archive.resize(archive.len() + 1024, 0);
    archive
}

fn context<'a>(dockerfile: &'a str, more: &[Entry<'a>]) -> Vec<u8> {
    archive(&[&[("Dockerfile", FILE, dockerfile)], more].concat())
}

const SHOP: &str = "ARG BASE=tools\n\
    FROM swarmlab/$BASE:1.0 AS made\nRUN echo made > /made\n\
    FROM swarmlab/web:1.0\nLABEL shop=2\nENV MODE=shop\nWORKDIR /srv/shop\n\
    COPY index.html /srv/shop/\nCOPY --chown=7:8 app.conf /var/run/\nCOPY --from=made /made .\n\
    RUN cat made index.html > both && rm /etc/group\nCMD [\"--version\", \"2.0-shop\"]\n";

#[test]
fn multi_stage_build_produces_a_runnable_image() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        let files = [("index.html", FILE, "<h1>shop</h1>\n"), ("app.conf", FILE, "x=1\n")];
        let first = c.feed("manager1 build -t shop:2.0 -", &context(SHOP, &files));
        assert!(first.code == Some(0) && first.out.ends_with("Successfully tagged shop:2.0\n"), "{first:?}");
        assert!(!first.out.contains("Using cache"), "{first:?}");
        let id = c.ok("manager1 images -q --no-trunc shop:2.0");

        let again = c.feed("manager1 build -q -t shop:again -", &context(SHOP, &files));
        assert_eq!(again.out.trim(), id, "every step is cached");

        // Rebuild without the cache, and with the last `RUN` commented out.
        let dockerfile = SHOP.replace("RUN cat", "#");
        let uncached = c.feed("manager1 build --no-cache -t shop:uncached -", &context(&dockerfile, &files));
        assert!(uncached.code == Some(0) && !uncached.out.contains("Using cache"), "{uncached:?}");
        assert_eq!(
            first_three_layers(&c, "shop:uncached"),
            first_three_layers(&c, "shop:2.0"),
            "identical files produce identical layers"
        );

        shop_has_its_files_and_settings(&c);

        c.ok("manager1 service create -d --name shop --replicas 2 shop:2.0");
        c.until("manager1 service ls --format {{.Replicas}}", |out| out == "2/2");
    }
}

fn first_three_layers(c: &Cluster, image: &str) -> Vec<String> {
    let layers = c.ok(&format!("manager1 inspect -f '{{{{json .RootFS.Layers}}}}' {image}"));
    layers.split(',').take(3).map(str::to_owned).collect()
}

fn shop_has_its_files_and_settings(c: &Cluster) {
    c.ok("manager1 run -d --name one shop:2.0");
    let script = "cat both; pwd; echo $MODE; ls /etc/group 2>/dev/null; curl -s http://127.0.0.1/ | head -1";
    let printed = c.ok(&format!("manager1 exec one sh -c '{script}'"));
    assert_eq!(printed, "made\n<h1>shop</h1>\n/srv/shop\nshop\nversion: 2.0-shop");

    let owner = c.ok("manager1 exec one stat -c '%u:%g' /run/app.conf");
    // If the sandbox's user namespace maps only one user ID, root owns every file.
    assert!(["7:8", "0:0"].contains(&owner.as_str()), "{owner}");
}

#[test]
fn failed_build_leaves_nothing_behind() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        let state = || (c.ok("manager1 images -aq"), c.ok("manager1 ps -aq"), c.ok("manager1 system df"));
        let before = state();

        let link = tar::EntryType::Symlink;
        for (dockerfile, context_entries, expected_error) in [
            (
                "FROM swarmlab/tools:1.0\n\nBOGUS x",
                &[][..],
                "dockerfile parse error on line 3: unknown instruction: BOGUS",
            ),
            ("FROM swarmlab/tools:1.0\nRUN echo x > /x\nCOPY ../x /", &[], "forbidden path outside the build context"),
            ("FROM swarmlab/tools:1.0\nCOPY out /x", &[("out", link, "/etc/hostname")], "file does not exist"),
            ("FROM swarmlab/tools:1.0\nCOPY . /x", &[("../../x", FILE, "x")], "unsafe path"),
            ("FROM swarmlab/tools:1.0\nCOPY . /x", &[("sda", tar::EntryType::Block, "")], "sda is a device"),
            ("FROM swarmlab/tools:1.0\nCOPY . /x", &[("l", link, "/"), ("l/../x", FILE, "x")], "unsafe path"),
        ] {
            let done = c.feed("manager1 build -t bad:1 -", &context(dockerfile, context_entries));
            assert!(done.code == Some(1) && done.err.contains(expected_error), "{dockerfile}: {done:?}");
            assert_eq!(state(), before, "{dockerfile}");
        }

        // Killing the client stops the running build step.
        let mut build = start_sleeping_build(&c, "FROM swarmlab/tools:1.0\nRUN echo x > /x\nRUN sleep 1000");
        build.kill().unwrap();
        build.wait().unwrap();
        c.until("manager1 ps -aq", str::is_empty);
        let (images_before, ..) = before;
        c.until("manager1 images -aq", |out| out == images_before);
    }
}

/// Starts a build, and returns its client once the step `RUN sleep 1000` is running.
fn start_sleeping_build(c: &Cluster, dockerfile: &str) -> Child {
    let mut build = c.command("manager1", &["build", "-"]).stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    std::io::Write::write_all(&mut build.stdin.take().unwrap(), &context(dockerfile, &[])).unwrap();
    c.until("manager1 ps --no-trunc --format {{.Command}}", |out| out.contains("sleep 1000"));
    build
}

#[test]
fn commit_and_import_create_images() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    commit_keeps_files_and_applies_changes(&c);
    import_accepts_only_a_whole_archive(&c);

    // The two new images can be pruned once the containers from those steps are gone.
    c.ok("manager1 rm -f one two");
    let pruned = c.ok("manager1 image prune -af");
    assert!(pruned.contains("untagged: made:1") && pruned.contains("untagged: imported:1"), "{pruned}");
    assert!(c.ok("manager1 images").contains("swarmlab/web"), "built-in images aren't pruned");
}

fn commit_keeps_files_and_applies_changes(c: &Cluster) {
    c.ok("manager1 run -d --name one swarmlab/tools:1.0 sh -c 'echo x > /srv/x; rm /etc/group; echo done; exec sleep 1000'");
    c.until("manager1 logs one", |out| out == "done");
    c.ok("manager1 commit -m why -a me -c 'ENV A=b' -c 'CMD [\"cat\", \"/srv/x\"]' one made:1");
    assert_eq!(
        c.ok("manager1 inspect -f '{{.State.Paused}}' one"),
        "false",
        "the container is unpaused after the commit"
    );
    assert_eq!(c.ok("manager1 run --rm made:1"), "x");
    assert_eq!(c.ok("manager1 run --rm made:1 sh -c 'echo $A; test -e /etc/group || echo gone'"), "b\ngone");
    assert_eq!(c.ok("manager1 inspect -f '{{.Author}} {{.Comment}}' made:1"), "me why");
    c.refused("manager1 commit -c 'RUN x' one", 1, "run is not a valid change command");
}

fn import_accepts_only_a_whole_archive(c: &Cluster) {
    let imported = c.feed("manager1 import -c 'CMD [\"/a\"]' - imported:1", &archive(&[("a", FILE, "text")]));
    assert!(imported.code == Some(0) && imported.out.starts_with("sha256:"), "{imported:?}");
    c.ok("manager1 create --name two imported:1");
    let copied = c.docker("manager1 cp two:/a -");
    assert!(copied.out.contains("text"), "{copied:?}");

    // A truncated archive creates no image.
    let before = c.ok("manager1 images -aq");
    let cut = archive(&[("a", FILE, &"text".repeat(1000))]);
    assert_eq!(c.feed("manager1 import - cut:1", &cut[..2000]).code, Some(1));
    assert_eq!(c.ok("manager1 images -aq"), before);
}

#[test]
fn daemon_restart_during_a_build_leaves_no_container() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let mut build = start_sleeping_build(&c, "FROM swarmlab/tools:1.0\nRUN sleep 1000");
    c.restart_daemon("manager1");
    assert!(!build.wait().unwrap().success());
    c.until("manager1 ps -aq", str::is_empty);
}

#[test]
fn failed_step_keeps_earlier_steps_cached() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let build = |last: &str| {
        let lines = format!(
            "FROM swarmlab/tools:1.0 AS a\nRUN echo a > /a\nFROM swarmlab/tools:1.0\nRUN echo x > /x\nCOPY --from=a /a /\nRUN {last}"
        );
        c.feed("manager1 build -t it:1 -", &context(&lines, &[]))
    };

    let failed = build("exit 3");
    assert!(
        failed.code == Some(3) && failed.err.contains("'/bin/sh -c exit 3' returned a non-zero code: 3"),
        "{failed:?}"
    );
    assert!(!failed.out.contains("Using cache"), "{failed:?}");

    // The two `RUN` steps and the `COPY` before the failed step are cached.
    let done = build("cat /a /x > /both");
    assert_eq!((done.code, done.out.matches("Using cache").count()), (Some(0), 3), "{done:?}");
    assert_eq!(c.ok("manager1 run --rm it:1 cat /both"), "a\nx");

    // As with Docker, the first stage of the multi-stage build is left behind as a dangling image.
    assert_eq!(c.ok("manager1 images -aq --filter dangling=true").lines().count(), 1);
    assert_eq!(c.ok("manager1 ps -aq"), "");
}

#[test]
fn onbuild_triggers_run_in_child_builds() {
    needs!(Namespaces);
    let c = Cluster::one(1, 0);
    let build =
        |name: &str, lines: &str| c.feed(&format!("manager1 build -t {name} -"), &context(lines, &[("f", FILE, "hi")]));

    let base = "FROM swarmlab/tools:1.0\nONBUILD COPY f /f\nONBUILD RUN cat /f > /g\nONBUILD ENV A=b\n";
    assert_eq!(build("base:1", base).code, Some(0));
    let invalid_trigger = build("odd:1", "FROM base:1\nONBUILD BOGUS x");
    assert_eq!(invalid_trigger.code, Some(0), "an invalid ONBUILD instruction fails only when it's triggered");
    let inspect_triggers = "manager1 inspect -f '{{json .Config.OnBuild}}'";
    assert_eq!(c.ok(&format!("{inspect_triggers} base:1")), r#"["COPY f /f","RUN cat /f > /g","ENV A=b"]"#);

    // The triggers write `hi` to `/g` and set `A`, and the child appends its value `b`.
    let made = build("made:1", "FROM base:1\nRUN echo $A >> /g");
    assert!(made.code == Some(0) && made.out.contains("FROM base:1\n# Executing 3 build triggers\n"), "{made:?}");
    assert_eq!(c.ok("manager1 run --rm made:1 cat /g"), "hib");
    assert_eq!(c.ok(&format!("{inspect_triggers} made:1")), "null", "triggers aren't inherited");

    // The three triggers and the `RUN` are cached.
    let again = build("again:1", "FROM base:1\nRUN echo $A >> /g");
    assert_eq!(again.out.matches("Using cache").count(), 4, "{again:?}");

    let odd = build("x:1", "FROM odd:1\nRUN true");
    assert!(odd.code == Some(1) && odd.err.contains("unknown instruction: BOGUS"), "{odd:?}");
}
