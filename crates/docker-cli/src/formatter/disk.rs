//! Formats `docker system df`: the total and reclaimable disk usage of images, containers and volumes.

use super::list::{self, Kind};
use super::units::human_size;
use super::{container, image, row, volume};
use crate::spec::json::{array, int, strings, text};
use docker_api::time::UnixTime;
use go_template::Absent;
use go_template::print::{go_json, go_json_escaped};
use image_reference::ImageReference;
use serde_json::{Value, json};

/// The layout of the summary table.
pub const SUMMARY: Kind = Kind {
    headers: &[
        ("Type", "TYPE"),
        ("TotalCount", "TOTAL"),
        ("Active", "ACTIVE"),
        ("Size", "SIZE"),
        ("Reclaimable", "RECLAIMABLE"),
    ],
    table: "{{.Type}}\t{{.TotalCount}}\t{{.Active}}\t{{.Size}}\t{{.Reclaimable}}",
    type_name: TYPE,
    raw: Some((
        "",
        "type: {{.Type}}\ntotal: {{.TotalCount}}\nactive: {{.Active}}\nsize: {{.Size}}\nreclaimable: {{.Reclaimable}}\n",
    )),
};

const TYPE: &str = "*formatter.diskUsageContext";

/// The layout of the `--verbose` image table.
pub const IMAGES: Kind = Kind {
    table: "{{.Repository}}\t{{.Tag}}\t{{.ID}}\t{{.CreatedSince}}\t{{.Size}}\t{{.SharedSize}}\t{{.UniqueSize}}\t{{.Containers}}",
    ..image::LIST
};

/// The layout of the `--verbose` container table.
pub const CONTAINERS: Kind = Kind {
    table: "{{.ID}}\t{{.Image}}\t{{.Command}}\t{{.LocalVolumes}}\t{{.Size}}\t{{.RunningFor}}\t{{.Status}}\t{{.Names}}",
    ..container::LIST
};

/// The layout of the `--verbose` volume table.
pub const VOLUMES: Kind = Kind { table: "{{.Name}}\t{{.Links}}\t{{.Size}}", ..volume::LIST };

/// The layout of the BuildKit cache table, which is always empty.
pub const CACHE: Kind = Kind {
    headers: &[
        ("ID", "CACHE ID"),
        ("CacheType", "CACHE TYPE"),
        ("Size", "SIZE"),
        ("CreatedSince", "CREATED"),
        ("LastUsedSince", "LAST USED"),
        ("UsageCount", "USAGE"),
        ("Shared", "SHARED"),
    ],
    table: "{{.ID}}\t{{.CacheType}}\t{{.Size}}\t{{.CreatedSince}}\t{{.LastUsedSince}}\t{{.UsageCount}}\t{{.Shared}}",
    type_name: "*formatter.buildCacheContext",
    raw: None,
};

/// The rows of the `--verbose` tables.
pub struct Rows {
    /// The images, each listed under its first tag.
    pub images: Vec<Value>,
    /// The containers, with the size of their writable layer only.
    pub containers: Vec<Value>,
    /// Local volumes.
    pub volumes: Vec<Value>,
}

/// Returns the rows for `--verbose`. If `trunc` is set, IDs and long values are truncated.
pub fn rows(usage: &Value, now: UnixTime, trunc: bool) -> Rows {
    Rows {
        images: array(usage, "Images").iter().map(|image| image_row(image, now, trunc)).collect(),
        containers: array(usage, "Containers").iter().map(|item| container_row(item, now, trunc)).collect(),
        volumes: array(usage, "Volumes").iter().map(volume::list_row).collect(),
    }
}

fn image_row(image: &Value, now: UnixTime, trunc: bool) -> Value {
    let name = strings(image, "RepoTags").first().and_then(|name| name.parse::<ImageReference>().ok());
    let name = name.and_then(|name| Some((name.familiar_name(), name.tag?)));
    let (repository, tag) = name.unwrap_or_else(|| ("<none>".into(), "<none>".into()));
    image::list_row(image, (repository, tag, String::new()), now, trunc)
}

fn container_row(container: &Value, now: UnixTime, trunc: bool) -> Value {
    let mut row = container::list_row(container, now, trunc);
    row["Size"] = json!(human_size(int(container, "SizeRw") as f64, 3));
    row
}

/// Renders `--verbose` with a custom format. The template sees all rows at once, as in `{{range .Images}}{{.Size}}
/// {{end}}`.
pub fn fill_in(format: &str, rows: &Rows) -> Result<String, String> {
    let list = |rows: &[Value]| rows.iter().map(list::sorted).collect::<Value>();
    let all = row([
        ("Images", list(&rows.images)),
        ("Containers", list(&rows.containers)),
        ("Volumes", list(&rows.volumes)),
        ("BuildCache", json!([])),
    ]);
    match format {
        "json" | "{{json .}}" => Ok(go_json_escaped(&go_json(&all))),
        "raw" => list::parse(&raw())?.execute(&all, Absent::Error(TYPE)),
        other => list::parse(other)?.execute(&all, Absent::Error(TYPE)),
    }
}

/// Returns the template for the `raw` format.
fn raw() -> String {
    let kinds = [
        ("Images", "Image", image::LIST_WITH_DIGESTS),
        ("Containers", "Container", container::LIST_WITH_SIZE),
        ("Volumes", "Volume", volume::LIST),
    ];
    let mut template = String::new();
    for (rows, title, kind) in kinds {
        let row = kind.raw.map_or("", |(_, full)| full);
        template.push_str(&format!("{{{{range .{rows}}}}}type: {title}\n{row}\n{{{{end -}}}}\n"));
    }
    template
}

/// Returns the rows of [`SUMMARY`].
pub fn summary(usage: &Value) -> Vec<Value> {
    let mut images = Totals::default();
    for image in array(usage, "Images") {
        let unique_size = int(image, "Size") - int(image, "SharedSize").max(0);
        images.add(unique_size, int(image, "Containers") > 0);
    }
    // Images share layers, so only the engine knows their total size.
    images.size = int(usage, "LayersSize");

    let mut containers = Totals::default();
    for container in array(usage, "Containers") {
        let is_running = ["running", "paused", "restarting"].contains(&text(container, "State"));
        containers.add(int(container, "SizeRw"), is_running);
    }

    let mut volumes = Totals::default();
    for volume in array(usage, "Volumes") {
        volumes.add(int(volume, "UsageData.Size").max(0), int(volume, "UsageData.RefCount") > 0);
    }

    vec![
        images.row("Images"),
        containers.row("Containers"),
        volumes.row("Local Volumes"),
        Totals::default().row("Build Cache"),
    ]
}

/// The disk usage of one type of object.
#[derive(Default)]
struct Totals {
    count: usize,
    size: i64,
    active_count: usize,
    active_size: i64,
}

impl Totals {
    fn add(&mut self, size: i64, is_active: bool) {
        self.count += 1;
        self.size += size;
        if is_active {
            self.active_count += 1;
            self.active_size += size;
        }
    }

    fn row(self, kind: &str) -> Value {
        let Self { count, size, active_count, active_size } = self;
        let free = size - active_size;
        let percent = if size > 0 { format!(" ({}%)", free * 100 / size) } else { String::new() };
        row([
            ("Type", json!(kind)),
            ("TotalCount", json!(count.to_string())),
            ("Active", json!(active_count.to_string())),
            ("Size", json!(human_size(size as f64, 4))),
            ("Reclaimable", json!(format!("{}{percent}", human_size(free as f64, 4)))),
        ])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_objects_are_reclaimable() {
        let usage = json!({
            "LayersSize": 1000, "Images": [
                {"Size": 600, "SharedSize": 100, "Containers": 1}, {"Size": 500, "SharedSize": 100, "Containers": 0},
            ],
            "Containers": [{"State": "running", "SizeRw": 10}, {"State": "exited", "SizeRw": 30}],
            "Volumes": [{"UsageData": {"RefCount": 0, "Size": 5}}], "BuildCache": null,
        });
        let lines: Vec<String> = summary(&usage)
            .iter()
            .map(|row| ["Type", "TotalCount", "Active", "Size", "Reclaimable"].map(|key| text(row, key)).join(" "))
            .collect();
        assert_eq!(
            lines,
            [
                // Of the 1000 bytes, only the 600 - 100 that are unique to the used image count as in use.
                "Images 2 1 1kB 500B (50%)",
                // The exited container holds 30 of the 40 bytes.
                "Containers 2 1 40B 30B (75%)",
                "Local Volumes 1 0 5B 5B (100%)",
                "Build Cache 0 0 0B 0B"
            ]
        );
    }
}
