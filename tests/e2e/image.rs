//! Tests `docker image`: listing, tagging, and loading valid and invalid archives.
#![allow(clippy::unwrap_used)]

use crate::support::Cluster;

/// Machine code for `exit(7)`.
#[cfg(target_arch = "x86_64")]
const EXIT: [u8; 12] = [0xb8, 60, 0, 0, 0, 0xbf, 7, 0, 0, 0, 0x0f, 0x05];

/// Wraps machine code in a minimal x86-64 ELF executable that needs no C library.
#[cfg(target_arch = "x86_64")]
pub fn program(code: [u8; 12]) -> Vec<u8> {
    let word = |value: u64| value.to_le_bytes();
    let mut bytes = b"\x7fELF\x02\x01\x01\0\0\0\0\0\0\0\0\0\x02\0\x3e\0\x01\0\0\0".to_vec();
    // The rest of the ELF header: entry point, program header offset, no section headers, flags and sizes.
    bytes.extend([word(0x40_0078), word(64), word(0)].concat());
    bytes.extend([0, 0, 0, 0, 64, 0, 56, 0, 1, 0, 64, 0, 0, 0, 0, 0]);
    // One readable and executable segment covers the whole file.
    bytes.extend([1, 0, 0, 0, 5, 0, 0, 0]);
    bytes.extend([word(0), word(0x40_0000), word(0x40_0000), word(132), word(132), word(4096)].concat());
    bytes.extend(code);
    bytes
}

#[test]
#[cfg(target_arch = "x86_64")]
fn an_image_without_a_c_library_runs_with_an_init_too() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        let layer = layer(&program(EXIT));
        assert_eq!(c.feed("manager1 load", &archive(&layer, &sha256(&layer))).code, Some(0));
        for line in ["manager1 run --rm made:1", "manager1 run --rm --init made:1"] {
            assert_eq!(c.docker(line).code, Some(7), "as {}: {line}", c.user.name());
        }
        c.ok("manager1 create --name one --init made:1");
        assert_eq!(c.ok("manager1 inspect --format '{{.Path}}' one"), "/hello");
    }
}

/// Returns a `docker save` archive of an image with one layer. `layer` is included unchanged.
pub fn archive(layer: &[u8], digest: &str) -> Vec<u8> {
    let config = serde_json::json!({
        "architecture": "amd64", "os": "linux", "created": "2024-01-01T00:00:00Z",
        "config": {"Cmd": ["/hello"], "Env": ["A=b"]},
        "rootfs": {"type": "layers", "diff_ids": [digest]},
    });
    let manifest = serde_json::json!([{"Config": "config.json", "RepoTags": ["made:1"], "Layers": ["layer.tar"]}]);

    let mut tar = tar::Builder::new(Vec::new());
    let mut add = |name: &str, data: &[u8]| {
        let mut header = tar::Header::new_gnu();
        header.set_size(data.len() as u64);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(1);
        tar.append_data(&mut header, name, data).unwrap();
    };

    add("config.json", config.to_string().as_bytes());
    add("layer.tar", layer);
    add("manifest.json", manifest.to_string().as_bytes());
    tar.into_inner().unwrap()
}

pub fn layer(text: &[u8]) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    let mut header = tar::Header::new_gnu();
    header.set_size(text.len() as u64);
    header.set_mode(0o755);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(1);
    tar.append_data(&mut header, "hello", text).unwrap();
    tar.into_inner().unwrap()
}

pub fn sha256(data: &[u8]) -> String {
    use sha2::Digest as _;
    format!("sha256:{}", hex::encode(sha2::Sha256::digest(data)))
}

#[test]
fn images_are_listed_named_loaded_and_removed_and_bad_archives_change_nothing() {
    needs!(Namespaces);
    for c in Cluster::each(1, 0) {
        let list = "manager1 images --format '{{.Repository}}:{{.Tag}} {{.ID}}'";
        let before = c.ok(list);
        assert!(before.contains("swarmlab/tools:1.0") && before.contains("swarmlab/web:3.0"), "{before}");

        c.ok("manager1 tag swarmlab/tools:1.0 mine:2");
        assert!(c.ok(list).contains("mine:2"));
        assert_eq!(c.ok("manager1 rmi mine:2"), "Untagged: mine:2");
        c.refused("manager1 image inspect nosuch", 1, "No such image: nosuch");
        c.refused("manager1 rmi nosuch", 1, "No such image: nosuch:latest");
        c.refused("manager1 tag nosuch mine", 1, "No such image: nosuch:latest");

        let content = layer(b"hello\n");
        let digest = sha256(&content);
        let good = archive(&content, &digest);
        let truncated = &good[..good.len() / 2];
        let damaged = archive(&with_a_changed_byte(&content), &digest);
        for bad in [&b"no archive at all"[..], truncated, &damaged[..]] {
            let done = c.feed("manager1 load", bad);
            assert!(done.code == Some(1) && !done.err.is_empty(), "{done:?}");
            assert_eq!(c.ok(list), before, "nothing changed");
        }

        let done = c.feed("manager1 load", &good);
        assert_eq!((done.code, done.out.trim()), (Some(0), "Loaded image: made:1"), "{done:?}");
        assert_eq!(c.ok("manager1 inspect -f '{{index .Config.Cmd 0}} {{index .Config.Env 0}}' made:1"), "/hello A=b");

        // An image that is in use can't be removed, and the error names the container.
        let id = c.ok("manager1 create --name user made:1");
        c.refused("manager1 rmi made:1", 1, &id[..12]);
        c.ok("manager1 rm user");
        c.ok("manager1 rmi made:1");
        assert_eq!(c.ok(list), before);
    }
}

/// Returns a copy of a layer in which one byte of the first file's content differs.
fn with_a_changed_byte(layer: &[u8]) -> Vec<u8> {
    const TAR_HEADER_SIZE: usize = 512;
    let mut damaged = layer.to_vec();
    damaged[TAR_HEADER_SIZE + 2] ^= 0xff;
    damaged
}
