//! Tests for copying, diffing and exporting a container's files. They also check that none of these operations can
//! reach files outside the container.

use std::io::Cursor;

use container_runtime::config::*;
use container_runtime::*;

use crate::archives::Tar;
use crate::support::*;

/// Archives a path and returns the name and contents of each entry.
async fn packed(lab: &Lab, id: &ContainerId, path: &str) -> Result<Vec<(String, String)>> {
    let (_, pieces) = within(lab.runtime.read_path(id, path)).await?;
    unpacked(pieces).await
}

async fn unpacked(mut pieces: Pieces) -> Result<Vec<(String, String)>> {
    let mut archive = Vec::new();
    while let Some(piece) = within(pieces.recv()).await {
        archive.extend(piece?);
    }
    let mut archive = tar::Archive::new(archive.as_slice());
    let entries = archive.entries().unwrap().map(|entry| {
        let mut entry = entry.unwrap();
        let mut text = String::new();
        std::io::Read::read_to_string(&mut entry, &mut text).unwrap();
        (entry.path().unwrap().display().to_string(), text)
    });
    Ok(entries.collect())
}

async fn put(lab: &Lab, id: &ContainerId, path: &str, archive: Vec<u8>) -> Result<()> {
    within(lab.runtime.write_path(id, path, Unpacking { same_kind: true, users: false }, Cursor::new(archive))).await
}

fn tar_entry(name: &str, text: &str) -> (String, String) {
    (name.to_owned(), text.to_owned())
}

pub async fn files_are_copied_in_and_out_whether_a_container_runs_or_not(lab: Lab) -> Lab {
    // Copy a file in before the start, and overwrite it after the container has printed it.
    let script = "cat /srv/in; mkdir /srv/d; echo out > /srv/d/f; until grep -q meanwhile /srv/in; do sleep 0.05; done";
    let id = lab.create(sh(script)).await;
    put(&lab, &id, "/srv", Tar::default().file("in", "before\n").end()).await.unwrap();
    lab.runtime.start(&id).await.unwrap();
    lab.until_log(&id, "before").await;
    put(&lab, &id, "/srv/", Tar::default().file("in", "meanwhile").end()).await.unwrap();
    within(lab.runtime.wait(&id, false)).await.unwrap();

    // Copy out of the exited container. A path that ends in `/.` leaves out the directory's name.
    let all = [
        tar_entry("srv/", ""),
        tar_entry("srv/d/", ""),
        tar_entry("srv/d/f", "out\n"),
        tar_entry("srv/in", "meanwhile"),
    ];
    assert_eq!(packed(&lab, &id, "/srv").await.unwrap(), all);
    assert_eq!(packed(&lab, &id, "srv/d/.").await.unwrap(), [tar_entry("./", ""), tar_entry("./f", "out\n")]);

    // A missing source, a file as the destination, and a file that would replace a directory are errors.
    let missing = packed(&lab, &id, "/srv/nope").await.unwrap_err();
    assert_eq!((missing.kind, missing.message.as_str()), (Kind::NotFound, "Could not find the file /srv/nope"));
    assert_eq!(put(&lab, &id, "/srv/in", Tar::default().end()).await.unwrap_err().kind, Kind::InvalidArgument);
    let clash = put(&lab, &id, "/srv", Tar::default().file("d", "x").end()).await.unwrap_err();
    assert!(clash.message.contains("cannot overwrite directory"), "{clash}");

    let exported = unpacked(lab.runtime.export(&id).unwrap()).await.unwrap();
    assert!(
        exported.contains(&tar_entry("srv/in", "meanwhile")) && exported.iter().any(|(name, _)| name == "etc/passwd")
    );
    lab
}

/// The container creates links to one of the daemon's files. Copying through these links must not reach that file.
pub async fn copies_cannot_escape_the_container(lab: Lab) -> Lab {
    let secret = lab.dir.join("secret");
    std::fs::write(&secret, "daemon's").unwrap();
    let dir = lab.dir.to_str().unwrap();
    let depth = "../".repeat(30);
    let line = format!(
        "cd /srv; ln -s {dir} absolute; ln -s {depth}{dir} relative; ln -s /proc/self/root{dir} magic; ln -s /proc/1/cwd cwd; \
         mkfifo pipe; mknod device c 1 5; echo made; sleep 1000"
    );
    let id = lab.create(sh(&line)).await;
    lab.runtime.start(&id).await.unwrap();
    lab.until_log(&id, "made").await;

    for link in ["absolute", "relative", "magic"] {
        let path = format!("/srv/{link}/secret");
        assert_eq!(packed(&lab, &id, &path).await.unwrap_err().kind, Kind::NotFound, "{path}");
        let _ = put(&lab, &id, &format!("/srv/{link}"), Tar::default().file("secret", "stranger's").end()).await;
    }

    for hostile in [
        Tar::default().file("../../../../secret", "x"),
        Tar::default().link("l", dir).file("l/secret", "stranger's"),
        Tar::default().hard("h", &format!("..{dir}/secret")),
    ] {
        let _ = put(&lab, &id, "/srv", hostile.end()).await;
    }
    assert_eq!(std::fs::read_to_string(&secret).unwrap(), "daemon's");

    // Archiving must not block on the FIFO or read from the device.
    let all = packed(&lab, &id, "/srv").await.unwrap();
    assert!(
        all.contains(&tar_entry("srv/pipe", "")) && all.iter().all(|(_, text)| !text.contains("daemon's")),
        "{all:?}"
    );
    lab
}

pub async fn a_copy_shows_volumes_and_respects_what_is_read_only(lab: Lab) -> Lab {
    let data = lab.dir.join("data");
    std::fs::create_dir(&data).unwrap();
    std::fs::write(data.join("f"), "in the volume").unwrap();

    for root_read_only in [true, false] {
        let volume_read_only = !root_read_only;
        let source = MountSource::Volume { path: data.clone(), no_copy: true };
        let mounts = vec![Mount { target: "/data".into(), read_only: volume_read_only, source }];
        let id = lab.create(ContainerConfig { mounts, read_only: root_read_only, ..sh("sleep 1000") }).await;
        for running in [false, true] {
            if running {
                lab.runtime.start(&id).await.unwrap();
            }
            assert_eq!(packed(&lab, &id, "/data/f").await.unwrap(), [tar_entry("f", "in the volume")]);

            let file = || Tar::default().file("g", "new").end();
            let copy_to_root = put(&lab, &id, "/srv", file()).await;
            let copy_to_volume = put(&lab, &id, "/data", file()).await;
            assert_eq!((copy_to_root.is_err(), copy_to_volume.is_err()), (root_read_only, volume_read_only));
            // Exactly one of the two copies failed.
            let refused = copy_to_root.and(copy_to_volume).unwrap_err();
            assert!(refused.kind == Kind::Forbidden && refused.message.ends_with("is marked read-only"), "{refused}");
        }
    }
    assert_eq!(std::fs::read_to_string(data.join("g")).unwrap(), "new");
    lab
}

pub async fn changes_exclude_mount_points_created_by_the_engine(lab: Lab) -> Lab {
    let id = lab
        .create(sh("rm /etc/group; mkdir /srv/d; echo x > /srv/d/f; echo >> /etc/passwd; touch /tmp/a; rm /tmp/a"))
        .await;
    assert_eq!(within(lab.runtime.changes(&id)).await.unwrap(), []);

    lab.runtime.start(&id).await.unwrap();
    within(lab.runtime.wait(&id, false)).await.unwrap();

    let changes = within(lab.runtime.changes(&id)).await.unwrap();
    let shown: Vec<String> =
        changes.iter().map(|change| format!("{:?} {}", change.kind, change.path.display())).collect();
    let expected = [
        "Modified /etc",
        "Deleted /etc/group",
        "Modified /etc/passwd",
        "Modified /srv",
        "Added /srv/d",
        "Added /srv/d/f",
    ];
    assert_eq!(shown, expected);
    lab
}

/// The kernel restricts what a container can do with files on pseudo-filesystems such as `/proc`. The runtime must
/// refuse to copy such files, because the copy would bypass those restrictions by using the daemon's privileges.
pub async fn the_kernels_files_are_neither_read_nor_written_by_a_copy(lab: Lab) -> Lab {
    let mounts = vec![Mount { target: "/k".into(), read_only: false, source: MountSource::Bind("/proc".into()) }];
    let id = lab.create(sh("sleep 1000").tap(|c| c.mounts = mounts)).await;
    for running in [false, true] {
        if running {
            lab.runtime.start(&id).await.unwrap();
        }
        assert_eq!(packed(&lab, &id, "/k").await.unwrap(), [tar_entry("k/", "")]);
        assert_eq!(packed(&lab, &id, "/k/version").await.unwrap_err().kind, Kind::NotFound);
        for (path, name) in [("/", "k/sys/x"), ("/k", "x"), ("/k/sys", "x")] {
            let refused = put(&lab, &id, path, Tar::default().file(name, "x").end()).await.unwrap_err();
            assert!(refused.message.contains("kernel pseudo-filesystem"), "{path}: {refused}");
        }
    }
    lab
}
