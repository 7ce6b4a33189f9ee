//! Formats images for `docker images` and `docker history`.

use super::list::Kind;
use super::units::{human_duration, human_size};
use super::{ellipsis, go_time, row, short_id};
use crate::spec::json::{int, strings, text};
use docker_api::time::UnixTime;
use image_reference::ImageReference;
use serde_json::{Value, json};

const HEADERS: &[(&str, &str)] = &[
    ("ID", "IMAGE ID"),
    ("Repository", "REPOSITORY"),
    ("Tag", "TAG"),
    ("Digest", "DIGEST"),
    ("CreatedSince", "CREATED"),
    ("CreatedAt", "CREATED AT"),
    ("Size", "SIZE"),
    ("Containers", "CONTAINERS"),
    ("VirtualSize", "SIZE"),
    ("SharedSize", "SHARED SIZE"),
    ("UniqueSize", "UNIQUE SIZE"),
];

/// The layout of `docker images`.
pub const LIST: Kind = Kind {
    headers: HEADERS,
    table: "{{.Repository}}\t{{.Tag}}\t{{.ID}}\t{{if .CreatedSince }}{{.CreatedSince}}{{else}}N/A{{end}}\t{{.Size}}",
    type_name: "*formatter.imageContext",
    raw: Some((
        "image_id: {{.ID}}",
        "repository: {{.Repository}}\ntag: {{.Tag}}\nimage_id: {{.ID}}\ncreated_at: {{.CreatedAt}}\nvirtual_size: {{.Size}}\n",
    )),
};

/// The layout of `docker images --digests`.
pub const LIST_WITH_DIGESTS: Kind = Kind {
    table: "{{.Repository}}\t{{.Tag}}\t{{.Digest}}\t{{.ID}}\t{{if .CreatedSince }}{{.CreatedSince}}{{else}}N/A{{end}}\t{{.Size}}",
    raw: Some((
        "image_id: {{.ID}}",
        "repository: {{.Repository}}\ntag: {{.Tag}}\ndigest: {{.Digest}}\nimage_id: {{.ID}}\ncreated_at: {{.CreatedAt}}\nvirtual_size: {{.Size}}\n",
    )),
    ..LIST
};

/// Returns the list rows for an image: one row per tag, plus rows for repositories in which the image has a digest but
/// no tag. If `show_digests` is set, each tag's row is repeated for each digest.
pub fn list_rows(image: &Value, now: UnixTime, trunc: bool, show_digests: bool) -> Vec<Value> {
    let tagged = references(image, "RepoTags");
    let digested = references(image, "RepoDigests");
    let none = || "<none>".to_owned();
    let row_for = |repository, tag, digest| list_row(image, (repository, tag, digest), now, trunc);

    let mut rows = Vec::new();
    for reference in &tagged {
        let repository = reference.familiar_name();
        let tag = reference.tag.clone().unwrap_or_else(none);
        let mut digests = if show_digests { digests_in(&repository, &digested) } else { Vec::new() };
        if digests.is_empty() {
            digests.push(none());
        }
        for digest in digests {
            rows.push(row_for(repository.clone(), tag.clone(), digest));
        }
    }

    for reference in &digested {
        let repository = reference.familiar_name();
        let has_tag = tagged.iter().any(|other| other.familiar_name() == repository);
        if !has_tag {
            let digest = if show_digests { reference.digest.clone().unwrap_or_else(none) } else { String::new() };
            rows.push(row_for(repository, none(), digest));
        }
    }

    if rows.is_empty() {
        rows.push(row_for(none(), none(), none()));
    }
    rows
}

fn digests_in(repository: &str, digested: &[ImageReference]) -> Vec<String> {
    let in_repository = digested.iter().filter(|pinned| pinned.familiar_name() == repository);
    in_repository.map(|pinned| pinned.digest.as_deref().unwrap_or("<none>").to_owned()).collect()
}

fn references(image: &Value, key: &str) -> Vec<ImageReference> {
    strings(image, key).iter().filter_map(|reference| reference.parse().ok()).collect()
}

/// Returns an image's row for one repository, tag and digest.
pub fn list_row(
    image: &Value,
    (repository, tag, digest): (String, String, String),
    now: UnixTime,
    trunc: bool,
) -> Value {
    let id = text(image, "Id");
    let created = UnixTime::new(int(image, "Created"), 0);
    let size = int(image, "Size");
    let shared = int(image, "SharedSize");
    // The engine sends -1 for a figure that it didn't compute.
    let if_known = |n: i64, words: String| if n == -1 { "N/A".to_owned() } else { words };

    row([
        ("ID", json!(if trunc { short_id(id) } else { id.to_owned() })),
        ("Repository", json!(repository)),
        ("Tag", json!(tag)),
        ("Digest", json!(digest)),
        ("CreatedSince", json!(format!("{} ago", human_duration(now.as_nanos() - created.as_nanos())))),
        ("CreatedAt", json!(go_time(created))),
        ("Size", json!(human_size(size as f64, 3))),
        ("Containers", json!(if_known(int(image, "Containers"), int(image, "Containers").to_string()))),
        ("VirtualSize", json!(human_size(size as f64, 4))),
        ("SharedSize", json!(if_known(shared, human_size(shared as f64, 4)))),
        ("UniqueSize", json!(if_known(shared, human_size((size - shared) as f64, 4)))),
    ])
}

/// The layout of `docker history`.
pub const HISTORY: Kind = Kind {
    headers: &[
        ("ID", "IMAGE"),
        ("CreatedSince", "CREATED"),
        ("CreatedAt", "CREATED AT"),
        ("CreatedBy", "CREATED BY"),
        ("Size", "SIZE"),
        ("Comment", "COMMENT"),
    ],
    table: "{{.ID}}\t{{.CreatedSince}}\t{{.CreatedBy}}\t{{.Size}}\t{{.Comment}}",
    type_name: "*image.historyContext",
    raw: None,
};

/// Converts a layer of an image's history to a list row.
pub fn history_row(layer: &Value, now: UnixTime, trunc: bool, human: bool) -> Value {
    /// The Unix time of 2000-01-01. A layer with an earlier creation time is shown without an age, because such times
    /// are placeholders: reproducible builds set timestamps near 1970.
    const EPOCH: i64 = 946_684_800;

    let id = text(layer, "Id");
    let created = UnixTime::new(int(layer, "Created"), 0);
    let since = if !human {
        created.to_string()
    } else if created.seconds <= EPOCH {
        "N/A".into()
    } else {
        format!("{} ago", human_duration(now.as_nanos() - created.as_nanos()))
    };
    let by = text(layer, "CreatedBy").replace('\t', " ");
    let size = int(layer, "Size");

    row([
        ("ID", json!(if trunc { short_id(id) } else { id.to_owned() })),
        ("CreatedSince", json!(since)),
        ("CreatedAt", json!(created.to_string())),
        ("CreatedBy", json!(if trunc { ellipsis(&by, 45) } else { by })),
        ("Size", json!(if human { human_size(size as f64, 3) } else { size.to_string() })),
        ("Comment", json!(text(layer, "Comment"))),
    ])
}
