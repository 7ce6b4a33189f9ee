//! Formats `docker system df`: the total and reclaimable disk usage of images, containers and volumes.

use super::list::{self, Kind};
use super::units::human_size;
use super::{container, image, row, volume};
use crate::spec::json::{array, at, int, strings, text};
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
    let image = |image: &Value| {
        let name = strings(image, "RepoTags").first().and_then(|name| name.parse::<ImageReference>().ok());
        let name = name.and_then(|name| Some((name.familiar_name(), name.tag?)));
        let (repository, tag) = name.unwrap_or_else(|| ("<none>".into(), "<none>".into()));
        image::list_row(image, (repository, tag, String::new()), now, trunc)
    };
    let container = |container: &Value| {
        let mut row = container::list_row(container, now, trunc);
        row["Size"] = json!(human_size(int(container, "SizeRw") as f64, 3));
        row
    };
    Rows {
        images: array(usage, "Images").iter().map(image).collect(),
        containers: array(usage, "Containers").iter().map(container).collect(),
        volumes: array(usage, "Volumes").iter().map(volume::list_row).collect(),
    }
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
    let section = |(rows, title, kind): (&str, &str, Kind)| {
        let row = kind.raw.map_or("", |(_, full)| full);
        format!("{{{{range .{rows}}}}}type: {title}\n{row}\n{{{{end -}}}}\n")
    };
    kinds.map(section).concat()
}

/// Returns the rows of [`SUMMARY`].
pub fn summary(usage: &Value) -> Vec<Value> {
    let line = |kind: &str, all: &[Value], active: &dyn Fn(&Value) -> bool, size: i64, free: i64| {
        let percent = if size > 0 { format!(" ({}%)", free * 100 / size) } else { String::new() };
        row([
            ("Type", json!(kind)),
            ("TotalCount", json!(all.len().to_string())),
            ("Active", json!(all.iter().filter(|item| active(item)).count().to_string())),
            ("Size", json!(human_size(size as f64, 4))),
            ("Reclaimable", json!(format!("{}{percent}", human_size(free as f64, 4)))),
        ])
    };
    let (images, containers, volumes) = (array(usage, "Images"), array(usage, "Containers"), array(usage, "Volumes"));
    let used = |image: &Value| int(image, "Containers") > 0;
    let unique_size = |image: &Value| int(image, "Size") - int(image, "SharedSize").max(0);
    let layers = int(usage, "LayersSize");
    let is_running = |container: &Value| ["running", "paused", "restarting"].contains(&text(container, "State"));
    let container_size = |include: &dyn Fn(&Value) -> bool| -> i64 {
        containers.iter().filter(|item| include(item)).map(|item| int(item, "SizeRw")).sum()
    };
    let is_referenced = |volume: &Value| at(volume, "UsageData").is_some_and(|usage| int(usage, "RefCount") > 0);
    let volume_size = |include: &dyn Fn(&Value) -> bool| -> i64 {
        let sizes = volumes.iter().filter(|item| include(item)).map(|item| int(item, "UsageData.Size").max(0));
        sizes.sum()
    };
    let in_use: i64 = images.iter().filter(|item| used(item)).map(unique_size).sum();
    vec![
        line("Images", images, &used, layers, layers - in_use),
        line(
            "Containers",
            containers,
            &is_running,
            container_size(&|_| true),
            container_size(&|item| !is_running(item)),
        ),
        line(
            "Local Volumes",
            volumes,
            &is_referenced,
            volume_size(&|_| true),
            volume_size(&|item| !is_referenced(item)),
        ),
        line("Build Cache", &[], &|_| false, 0, 0),
    ]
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
                "Images 2 1 1kB 500B (50%)",
                "Containers 2 1 40B 30B (75%)",
                "Local Volumes 1 0 5B 5B (100%)",
                "Build Cache 0 0 0B 0B"
            ]
        );
    }
}
