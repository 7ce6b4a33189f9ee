//! Tests pulls of mistyped names and irregular layers.

use std::time::Instant;

use tar::EntryType;

use super::{Machine, hub_with_nginx};
use crate::support::{Fault, Hub};

#[test]
fn tasks_say_why_their_pull_failed_and_share_one_request() {
    needs!(Namespaces);
    let (hub, _) = hub_with_nginx();
    let m = Machine::one(&hub);
    m.says("cluster up c --workers 1", 0, "");

    let began = Instant::now();
    m.c.ok("manager1 service create -d --name web --replicas 10 --restart-condition none nginx:typo");
    let error = "No such image: nginx:typo: manifest for nginx:typo not found";
    m.c.until("manager1 service ps web --no-trunc --format {{.Error}}", |out| out.matches(error).count() == 10);

    let requests = hub.take_requests();
    let lookups = requests.iter().filter(|line| *line == "GET /v2/library/nginx/manifests/typo").count();
    assert!(lookups as u64 <= 1 + began.elapsed().as_secs() / 10, "one lookup per ten seconds: {requests:?}");
}

#[test]
fn the_advice_for_a_failed_pull_fits_its_cause() {
    needs!(Namespaces);
    let (hub, _) = hub_with_nginx();
    hub.publish("library/junk:1", "amd64", &[&[1; 2000]]);
    let m = Machine::one(&hub);
    assert!(!m.says("image pull junk:1", 2, "invalid layer").contains("prune"));

    hub.set_fault(Some(Fault::RateLimit));
    m.says("image pull nginx", 2, "When the rate limit has expired");

    m.write("config.json", r#"{"auths": {"https://index.docker.io/v1/": {"auth": "YW5uOndyb25n"}}}"#);
    m.says("image pull nginx", 2, "check your user name and password");
}

#[test]
fn a_server_error_for_one_image_does_not_block_another() {
    needs!(Namespaces);
    let (hub, _) = hub_with_nginx();
    let m = Machine::one(&hub);
    m.says("cluster up c --workers 0", 0, "");

    hub.set_fault(Some(Fault::Overloaded));
    m.c.refused("manager1 pull redis", 1, "When the registry has recovered");
    hub.set_fault(None);

    m.c.ok("manager1 pull nginx");
}

/// Returns a header whose mode, owner and time are blank. A link points to `old/note`.
fn header(kind: u8, name: &str, size: u64) -> Vec<u8> {
    let mut header = tar::Header::new_ustar();
    header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
    header.as_old_mut().linkflag = [kind];
    header.set_link_name("old/note").unwrap();
    header.set_size(size);
    header.set_cksum();
    header.as_bytes().to_vec()
}

#[test]
fn an_irregular_layer_is_extracted_and_saved_but_a_truncated_file_is_refused() {
    needs!(Namespaces);
    let file = EntryType::Regular.as_byte();
    let layer = [
        header(EntryType::XGlobalHeader.as_byte(), "unwanted/header", 0),
        // Old archives mark a directory only by its trailing slash.
        header(0, "old/", 0),
        // This directory and the link below declare a size, but have no content.
        header(EntryType::Directory.as_byte(), "sized", 4096),
        header(file, "unwanted/../old/note", 3),
        vec![7; 512],
        header(EntryType::Link.as_byte(), "sized/note", 3),
        // The last file has no padding, and the archive has no end marker.
        header(file, "note", 3),
        b"tea".to_vec(),
    ]
    .concat();

    let hub = Hub::start();
    hub.publish("library/odd:1", "amd64", &[&layer]);
    hub.publish("library/short:1", "amd64", &[&layer[..layer.len() - 1]]);
    let m = Machine::one(&hub);

    m.says("image pull short:1", 2, "the archive ends in the middle of note");
    m.says("image pull odd:1", 0, "Cached");
    assert_eq!((m.copies_of("note"), m.copies_of("unwanted")), (3, 0));
    // Saving verifies that the archive is reconstructed byte for byte.
    m.says("image save odd:1 -o odd.tar", 0, "");
}
