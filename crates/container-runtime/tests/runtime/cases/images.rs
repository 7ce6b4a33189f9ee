//! Tests for loading, rejecting, finding and removing images.

use container_runtime::config::*;
use container_runtime::*;
use image_reference::ImageReference;

use crate::archives::{self, Tar};
use crate::support::*;

fn layers() -> Vec<Vec<u8>> {
    vec![
        archives::userland()
            .dir("a/")
            .file("a/gone", "1")
            .file("a/kept", "2")
            .dir("b/")
            .file("b/hidden", "3")
            .file("data/x", "x")
            .end(),
        Tar::default()
            .file("a/.wh.gone", "")
            .dir("b/")
            .file("b/.wh..wh..opq", "")
            .file("b/new", "4")
            .hard("b/same", "b/new")
            .end(),
    ]
}

fn usr() -> Vec<Mount> {
    let mut all = vec![Mount { target: "/usr".into(), read_only: true, source: MountSource::Bind("/usr".into()) }];
    for d in ["/bin", "/lib", "/lib64"] {
        if std::fs::symlink_metadata(d).is_ok_and(|m| m.is_dir()) {
            all.push(Mount { target: d.into(), read_only: true, source: MountSource::Bind(d.into()) });
        }
    }
    all
}

pub async fn a_saved_image_loads_and_runs_with_its_settings_and_whiteouts(lab: Lab) -> Lab {
    let settings = serde_json::json!({
        "Entrypoint": ["/bin/sh", "-c"],
        "Cmd": ["echo $GREETING; pwd; ls /a /b; cat /b/same"],
        "Env": ["PATH=/usr/bin:/bin", "GREETING=hi"],
        "WorkingDir": "/data",
        "StopSignal": "SIGINT",
        "ExposedPorts": {"80/tcp": {}},
        "Volumes": {"/data": {}},
        "Labels": {"l": "1"},
        "Healthcheck": {"Test": ["CMD", "true"], "Interval": 1000000000_i64, "Retries": 2},
    });
    let archive = archives::gzip(&archives::docker("team/app:1", &layers(), settings));

    let loaded = lab.runtime.load_images(std::io::Cursor::new(archive.clone())).await.unwrap();
    assert_eq!(loaded[0].names, ["team/app:1"]);
    let again = lab.runtime.load_images(std::io::Cursor::new(archive)).await.unwrap();
    assert_eq!(again, loaded, "loading twice is harmless");

    let info = lab.runtime.images().inspect("team/app:1").unwrap();
    assert_eq!(info.image.config.exposed_ports, ["80/tcp"]);
    assert_eq!(info.image.config.healthcheck.as_ref().unwrap().retries, Some(2));

    let config = ContainerConfig { image: "team/app:1".into(), mounts: usr(), ..Default::default() };
    let id = lab.create(config.clone()).await;
    let container = lab.runtime.inspect(&id).unwrap();
    // SIGINT is signal 2.
    assert_eq!((container.stop_signal, container.labels["l"].as_str()), (2, "1"));
    let (code, out) = lab.run(config).await;
    // The second layer hides `/a/gone` and `/b/hidden`. `/b/same` is a hard link to `/b/new`, which holds "4".
    assert_eq!((code, out.as_str()), (0, "hi\n/data\n/a:\nkept\n\n/b:\nnew\nsame\n4"));

    // The image index survives a restart of the daemon.
    let lab = lab.restart().await;
    assert_eq!(lab.runtime.images().inspect("team/app:1").unwrap().image.id, loaded[0].id);
    lab
}

pub async fn a_mount_point_may_be_a_dangling_symlink(lab: Lab) -> Lab {
    let layer = archives::userland().link("etc/resolv.conf", "../run/made/at/boot").end();
    let settings = serde_json::json!({"Cmd": ["/bin/sh", "-c", "cat /run/made/at/boot"]});
    let archive = archives::docker("team/links:1", &[layer], settings);
    lab.runtime.load_images(std::io::Cursor::new(archive)).await.unwrap();
    let config = ContainerConfig { image: "team/links:1".into(), mounts: usr(), ..Default::default() };
    let (code, out) = lab.run(config).await;
    assert!(code == 0 && out.contains("nameserver"), "{code} {out}");
    lab
}

pub async fn an_oci_archive_loads_and_is_found_by_name_digest_and_id(lab: Lab) -> Lab {
    let settings = serde_json::json!({"Cmd": ["/bin/sh", "-c", "cat /a/kept"], "Env": ["PATH=/usr/bin:/bin"]});
    let archive = archives::oci("docker.io/team/oci:2", &layers(), settings);
    let loaded = lab.runtime.load_images(std::io::Cursor::new(archive)).await.unwrap();
    let images = lab.runtime.images();
    let info = images.inspect("team/oci:2").unwrap();
    assert_eq!(info.digests.len(), 1);
    for name in [info.digests[0].as_str(), &loaded[0].id, &loaded[0].id[7..19], "docker.io/team/oci:2"] {
        assert_eq!(images.resolve(name).unwrap().id, loaded[0].id, "{name}");
    }
    let config = ContainerConfig { image: loaded[0].id[7..19].to_owned(), mounts: usr(), ..Default::default() };
    assert_eq!(lab.run(config).await, (0, "2".into()));
    lab
}

pub async fn damaged_and_hostile_archives_are_refused_and_change_nothing(lab: Lab) -> Lab {
    let settings = serde_json::json!({"Cmd": ["true"]});
    let before = listing(&lab);
    let outside = lab.dir.join("outside");
    let docker = |layer: Tar| archives::docker("bad:1", &[layer.end()], settings.clone());

    // A file's content starts 512 bytes after its name.
    let mut flipped = archives::docker("bad:1", &layers(), settings.clone());
    let at = flipped.windows(7).position(|w| w == b"a/kept\0").unwrap() + 512;
    flipped[at] ^= 1;

    let cases: Vec<(&str, Vec<u8>)> = vec![
        ("empty", vec![]),
        ("text", b"this is not an archive, though it is long enough to look at twice".repeat(20)),
        ("no manifest", Tar::default().file("x", "y").end()),
        ("outer traversal", Tar::default().file("../x", "y").end()),
        ("outer absolute", Tar::default().file("/etc/x", "y").end()),
        ("manifest is no JSON", Tar::default().file("manifest.json", "{").end()),
        (
            "manifest names a missing file",
            Tar::default().file("manifest.json", r#"[{"Config":"c.json","Layers":[]}]"#).end(),
        ),
        ("flipped byte in a layer", flipped),
        ("layer traversal", docker(Tar::default().file("../../../outside", "x"))),
        ("layer traversal in the middle", docker(Tar::default().file("a/../../outside", "x"))),
        ("whiteout of ..", docker(Tar::default().file("a/.wh...", "x"))),
        ("hard link out", docker(Tar::default().hard("x", "../../../../etc/passwd"))),
        ("hard link to nothing", docker(Tar::default().hard("x", "nope"))),
        ("a file as a directory", docker(Tar::default().file("f", "x").file("f/g", "y"))),
        ("a dangling link as a directory", docker(Tar::default().link("l", "/nope/nope").file("l/g", "y"))),
        ("truncated gzip", archives::gzip(&docker(Tar::default().file("f", "x")))[..200].to_vec()),
        ("bad tag", archives::docker("BAD TAG", &[], settings.clone())),
    ];

    for (name, bytes) in cases {
        let result = lab.runtime.load_images(std::io::Cursor::new(bytes)).await;
        let error = result.expect_err(name);
        assert_eq!(error.kind, Kind::InvalidArgument, "{name}: {error}");
        assert_eq!(listing(&lab), before, "{name}");
    }
    assert!(!outside.exists());
    lab
}

pub async fn a_symlink_cannot_lead_out_of_its_layer(lab: Lab) -> Lab {
    // A symlink that points outside the layer is harmless, because it is resolved as if the layer's directory were `/`.
    let target = format!("/../../../../../..{}", lab.dir.display());
    let dir_in_layer = &lab.dir.to_str().unwrap()[1..];
    let layer = Tar::default().dir(dir_in_layer).link("l", &target).file("l/outside", "x").end();
    let archive = archives::docker("bad:1", &[layer], serde_json::json!({"Cmd": ["true"]}));
    lab.runtime.load_images(std::io::Cursor::new(archive)).await.unwrap();
    assert!(!lab.dir.join("outside").exists());
    lab
}

fn listing(lab: &Lab) -> (Vec<String>, usize) {
    let ids = lab.runtime.images().list().iter().map(|i| i.image.id.clone()).collect();
    (
        ids,
        std::fs::read_dir(lab.dir.join("images/layers")).unwrap().count()
            + std::fs::read_dir(lab.dir.join("images/tmp")).unwrap().count(),
    )
}

pub async fn truncated_archives_are_rejected(lab: Lab) -> Lab {
    let whole =
        archives::docker("cut:1", &[Tar::default().file("f", "content").end()], serde_json::json!({"Cmd": ["true"]}));
    let before = listing(&lab);
    // The last 1024 bytes are the end-of-archive marker, which isn't needed to load the image.
    for cut in (0..whole.len() - 1024).step_by(173).chain([whole.len() - 1025]) {
        let part = whole[..cut].to_vec();
        assert!(lab.runtime.load_images(std::io::Cursor::new(part)).await.is_err(), "cut at {cut} of {}", whole.len());
        assert_eq!(listing(&lab), before);
    }
    lab.runtime.load_images(std::io::Cursor::new(whole)).await.unwrap();
    lab
}

pub async fn an_image_in_use_is_not_removed_unless_forced(lab: Lab) -> Lab {
    let archive = archives::docker(
        "used:1",
        &layers(),
        serde_json::json!({"Cmd": ["/bin/cat", "/a/kept"], "Env": ["PATH=/bin"]}),
    );
    let loaded = lab.runtime.load_images(std::io::Cursor::new(archive)).await.unwrap();
    lab.runtime.tag_image("used:1", "used:2").unwrap();
    let id = lab.create(ContainerConfig { image: "used:1".into(), mounts: usr(), ..Default::default() }).await;

    // Removing the last tag of an image in use requires force.
    let remove = |name: &str| lab.runtime.remove_image(name, false);
    let force_remove = |name: &str| lab.runtime.remove_image(name, true);
    assert_eq!(remove("used:2").unwrap(), [image::Removed::Untagged("used:2".into())]);
    assert_eq!(remove("used:1").unwrap_err().kind, Kind::Conflict);
    assert_eq!(force_remove("used:1").unwrap(), [image::Removed::Untagged("used:1".into())]);

    // The container keeps its files, and the image can be deleted once the container is gone.
    lab.runtime.start(&id).await.unwrap();
    assert_eq!(within(lab.runtime.wait(&id, false)).await.unwrap().exit_code, 0);
    lab.runtime.remove(&id, false).await.unwrap();
    let short_id = &loaded[0].id["sha256:".len()..][..12];
    let gone = remove(short_id).unwrap();
    assert_eq!(gone, [image::Removed::Deleted(loaded[0].id.clone())]);
    assert_eq!(
        std::fs::read_dir(lab.dir.join("images/layers")).unwrap().count(),
        2,
        "only the empty layer and the skeleton"
    );
    lab
}

/// Random corruption must produce an error or a complete image, never a panic or a partial image.
pub async fn randomly_corrupted_archives_load_atomically(lab: Lab) -> Lab {
    use proptest::strategy::{Strategy, ValueTree};
    let settings = serde_json::json!({"Cmd": ["true"]});
    let whole = [
        archives::docker(
            "random:1",
            &[Tar::default().dir("d/").file("d/f", "content").link("l", "d").end()],
            settings.clone(),
        ),
        archives::oci("random/oci:1", &[Tar::default().file("f", "content").file(".wh.g", "").end()], settings),
    ];

    // A change is an archive's index, an offset and a new byte. The first change chooses the archive.
    let change = proptest::collection::vec((0..2usize, proptest::num::usize::ANY, proptest::num::u8::ANY), 1..6);
    let mut runner = proptest::test_runner::TestRunner::deterministic();
    for _ in 0..150 {
        let changes = change.new_tree(&mut runner).unwrap().current();
        let (archive_index, _, _) = changes[0];
        let mut bytes = whole[archive_index].clone();
        for (_, at, value) in changes {
            let at = at % bytes.len();
            bytes[at] = value;
        }

        let before = listing(&lab);
        match lab.runtime.load_images(std::io::Cursor::new(bytes)).await {
            Err(_) => assert_eq!(listing(&lab), before),
            Ok(loaded) => {
                for entry in loaded {
                    let image = lab.runtime.images().resolve(&entry.id).unwrap();
                    assert!(image.layers.iter().all(|layer| lab.dir.join("images/layers").join(&layer.dir).is_dir()));
                }
            }
        }
    }
    lab
}

fn save(lab: &Lab, names: &[&str]) -> Vec<u8> {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let mut archive = Vec::new();
    lab.runtime.images().saving(&names).unwrap().write(&mut archive).unwrap();
    archive
}

pub async fn a_loaded_image_is_saved_with_its_layers_byte_for_byte(lab: Lab) -> Lab {
    let settings = serde_json::json!({"Cmd": ["true"]});
    let archive = archives::gzip(&archives::docker("team/app:1", &layers(), settings));
    let id = lab.runtime.load_images(std::io::Cursor::new(archive)).await.unwrap().remove(0).id;
    lab.runtime.tag_image("team/app:1", "team/app:2").unwrap();

    for (original, stored) in layers().iter().zip(&lab.runtime.images().resolve(&id).unwrap().layers) {
        let mut reader = lab.runtime.images().layer_archive(&stored.diff_id).unwrap();
        let mut rebuilt = Vec::new();
        std::io::Read::read_to_end(&mut reader, &mut rebuilt).unwrap();
        assert!(rebuilt == *original);
    }

    // Saving a repository name without a tag includes all its tags. Saving an image ID includes no tags.
    for (name, expected_tags) in
        [("team/app", vec!["team/app:1", "team/app:2"]), ("team/app:2", vec!["team/app:2"]), (&id, vec![])]
    {
        let archive = save(&lab, &[name]);
        lab.runtime.remove_image(&id, true).unwrap();
        let loaded = lab.runtime.load_images(std::io::Cursor::new(archive)).await.unwrap().remove(0);
        assert_eq!(loaded.id, id, "{name}");
        assert_eq!(loaded.names, expected_tags, "{name}");

        // Restore both tags for the next case.
        for tag in ["team/app:1", "team/app:2"] {
            lab.runtime.tag_image(&id, tag).unwrap();
        }
    }

    for (name, message) in [("nope", "No such image: nope"), ("nope:1", "reference does not exist")] {
        let missing = lab.runtime.images().saving(&[name.to_owned()]).err().unwrap();
        assert_eq!((missing.kind, missing.message.as_str()), (Kind::NotFound, message));
    }
    lab
}

/// A built-in image must still run after it is saved and loaded, and so must an image built on top of it. The runtime
/// must recognise such images by their content, not by their labels, name or author.
pub async fn a_built_in_image_still_runs_after_save_and_load(lab: Lab) -> Lab {
    let tools_archive = save(&lab, &["swarmlab/tools:1.0"]);

    // Build an image on top of the built-in one.
    let tools = lab.runtime.images().resolve("swarmlab/tools:1.0").unwrap();
    let mut derived: serde_json::Value = serde_json::from_str(&tools.config_json).unwrap();
    let layer = Tar::default().file("etc/greeting", "hi\n").end();
    let mut import = lab.runtime.images().begin_import().unwrap();
    let diff_id = import.layer(layer.as_slice()).unwrap().diff_id;
    derived["rootfs"]["diff_ids"].as_array_mut().unwrap().push(diff_id.into());
    let name = ImageReference::tagged("team/upon:1").unwrap();
    import.image(derived.to_string().into_bytes(), &[name], Default::default()).unwrap();
    lab.runtime.images().add(import).unwrap();
    let both = save(&lab, &["team/upon:1", "swarmlab/tools:1.0"]);

    // Both images run after they have been removed and loaded again.
    lab.runtime.remove_image("team/upon:1", true).unwrap();
    lab.runtime.remove_image("swarmlab/tools:1.0", true).unwrap();
    lab.runtime.load_images(std::io::Cursor::new(tools_archive)).await.unwrap();
    assert_eq!(lab.sh("echo there").await, (0, "there\n".into()));
    lab.runtime.load_images(std::io::Cursor::new(both)).await.unwrap();
    let config = ContainerConfig { image: "team/upon:1".into(), ..sh("cat /etc/greeting") };
    assert_eq!(lab.run(config).await, (0, "hi\n".into()));

    // With the same labels but without the base layer, an image doesn't count as built in.
    let mut lookalike = derived;
    lookalike["rootfs"]["diff_ids"].as_array_mut().unwrap().remove(0);
    let mut import = lab.runtime.images().begin_import().unwrap();
    let id = import.image(lookalike.to_string().into_bytes(), &[], Default::default()).unwrap();
    lab.runtime.images().add(import).unwrap();
    assert!(!lab.runtime.images().resolve(&id).unwrap().machine_userland);
    lab
}
