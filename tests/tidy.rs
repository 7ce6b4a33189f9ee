//! Checks that the code follows ARCHITECTURE.md's dependency directions, and CONTRIBUTING.md's rules for module doc
//! comments and file sizes.
#![allow(clippy::unwrap_used)]

mod imports;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Maps each crate in the workspace to the other workspace crates that it lists as normal dependencies.
fn edges() -> BTreeMap<String, BTreeSet<String>> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(cargo)
        .args(["metadata", "--no-deps", "--format-version", "1", "--offline"])
        .current_dir(root())
        .output()
        .unwrap();
    assert!(output.status.success(), "cargo metadata: {}", String::from_utf8_lossy(&output.stderr));

    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let packages = metadata["packages"].as_array().unwrap();
    let names: BTreeSet<&str> = packages.iter().filter_map(|package| package["name"].as_str()).collect();

    let mut edges = BTreeMap::new();
    for package in packages {
        let mut siblings = BTreeSet::new();
        for dependency in package["dependencies"].as_array().unwrap() {
            let name = dependency["name"].as_str().unwrap();
            let is_normal = dependency["kind"].is_null();
            if is_normal && names.contains(name) {
                siblings.insert(name.to_owned());
            }
        }
        edges.insert(package["name"].as_str().unwrap().to_owned(), siblings);
    }
    edges
}

#[test]
fn crates_depend_only_in_the_directions_of_the_architecture() {
    let allowed: BTreeMap<&str, &[&str]> = BTreeMap::from([
        ("swarm-types", &[] as &[&str]),
        ("docker-api", &[]),
        ("image-reference", &[]),
        ("lab", &[]),
        ("classroom", &["lab", "image-reference"]),
        ("lab-incident", &["lab", "classroom"]),
        ("swarm-manager", &["swarm-types", "go-template"]),
        ("swarm-agent", &["swarm-types"]),
        ("lab-programs", &["go-template", "tls-provider"]),
        ("http-connection", &[]),
        ("registry-client", &["http-connection", "known-server", "tls-provider"]),
        (
            "engine-api",
            &[
                "swarm-types",
                "swarm-manager",
                "swarm-gossip",
                "container-engine",
                "container-runtime",
                "registry-client",
                "network-plan",
                "docker-api",
                "image-reference",
                "go-template",
            ],
        ),
        ("container-runtime", &["image-reference"]),
        (
            "container-engine",
            &[
                "versioned-file",
                "swarm-types",
                "container-runtime",
                "image-reference",
                "registry-client",
                "overlay-network",
                "dockerfile",
                "go-template",
            ],
        ),
        ("netlink", &[]),
        ("overlay-network", &["swarm-types", "network-plan", "netlink"]),
        ("swarm-gossip", &["swarm-types"]),
        ("network-plan", &["swarm-types", "swarm-gossip"]),
        ("swarm-sim", &["swarm-types", "swarm-manager", "swarm-agent", "swarm-gossip", "network-plan"]),
        ("dockerfile", &[]),
        ("go-template", &[]),
        ("web-libraries", &[]),
        ("xterm-js", &["web-libraries"]),
        ("known-server", &[]),
        ("tls-provider", &[]),
        ("docker-endpoint", &["known-server", "tls-provider"]),
        ("docker-cli", &["docker-api", "docker-endpoint", "http-connection", "image-reference", "go-template"]),
        (
            "swarm-node",
            &[
                "swarm-types",
                "swarm-manager",
                "swarm-agent",
                "swarm-gossip",
                "network-plan",
                "overlay-network",
                "known-server",
                "tls-provider",
                "http-connection",
            ],
        ),
        (
            "node-daemon",
            &[
                "swarm-types",
                "swarm-manager",
                "swarm-node",
                "container-engine",
                "container-runtime",
                "registry-client",
                "overlay-network",
                "engine-api",
                "image-reference",
                "dockerfile",
            ],
        ),
        ("atomic-file", &[]),
        ("workspace-hack", &[]),
        ("versioned-file", &[]),
        ("machine-check", &[]),
        ("test-skip", &["machine-check", "netlink"]),
        ("kubernetes-export", &["docker-api", "docker-cli"]),
        ("lab-sandbox", &["container-runtime", "lab-programs", "machine-check", "overlay-network", "versioned-file"]),
        (
            "lab-images",
            &[
                "lab-sandbox",
                "container-engine",
                "container-runtime",
                "image-reference",
                "registry-client",
                "versioned-file",
            ],
        ),
        (
            "lab-cluster",
            &[
                "lab-images",
                "lab-sandbox",
                "lab",
                "container-runtime",
                "docker-api",
                "docker-endpoint",
                "http-connection",
                "lab-programs",
                "machine-check",
                "netlink",
                "node-daemon",
                "overlay-network",
                "versioned-file",
            ],
        ),
        (
            "lab-runner",
            &[
                "lab-cluster",
                "lab-images",
                "lab-incident",
                "lab-sandbox",
                "lab",
                "classroom",
                "docker-cli",
                "versioned-file",
            ],
        ),
        (
            "lab-learner",
            &[
                "lab-runner",
                "lab-cluster",
                "lab-incident",
                "lab-sandbox",
                "lab",
                "classroom",
                "http-connection",
                "known-server",
                "tls-provider",
                "versioned-file",
            ],
        ),
        (
            "lab-host",
            &[
                "lab-teach",
                "lab-web",
                "tls-provider",
                "lab-learner",
                "lab-runner",
                "lab-cluster",
                "lab-incident",
                "lab-sandbox",
                "lab",
                "classroom",
                "http-connection",
                "versioned-file",
            ],
        ),
        ("lab-tui", &["lab-learner", "lab-runner", "lab"]),
        (
            "lab-web",
            &[
                "lab-learner",
                "lab-runner",
                "lab-cluster",
                "lab-incident",
                "lab-sandbox",
                "lab",
                "lab-programs",
                "classroom",
                "docker-cli",
                "http-connection",
                "web-libraries",
            ],
        ),
        (
            "lab-teach",
            &[
                "lab-learner",
                "lab-runner",
                "lab-cluster",
                "lab-incident",
                "lab-sandbox",
                "lab",
                "classroom",
                "versioned-file",
            ],
        ),
    ]);

    // The binary is the top layer and may depend on any crate.
    for (package, siblings) in edges().into_iter().filter(|(package, _)| package != "swarmlab") {
        let Some(dependencies) = allowed.get(package.as_str()) else {
            panic!("crate {package} has no place in tests/tidy.rs and ARCHITECTURE.md");
        };
        // Every crate that writes files uses `atomic-file`.
        for sibling in siblings.into_iter().filter(|sibling| sibling != "atomic-file") {
            assert!(dependencies.contains(&sibling.as_str()), "{package} must not depend on {sibling}");
        }
    }
}

fn sources(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() && name != "target" && !name.starts_with('.') && name != "book" {
            sources(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

fn rust_files() -> Vec<PathBuf> {
    let mut found = Vec::new();
    sources(root(), &mut found);
    assert!(found.len() > 50, "only {} source files found", found.len());
    found
}

#[test]
fn every_file_says_what_it_is() {
    let silent: Vec<_> = rust_files()
        .into_iter()
        .filter(|path| !path.ends_with("tests.rs"))
        .filter(|path| {
            let text = std::fs::read_to_string(path).unwrap();
            !text.lines().take(3).any(|line| line.starts_with("//!"))
        })
        .collect();
    assert!(silent.is_empty(), "files without a //! head: {silent:#?}");
}

#[test]
fn no_file_is_a_grab_bag() {
    for path in rust_files() {
        let lines = std::fs::read_to_string(&path).unwrap().lines().count();
        assert!(lines <= 800, "{} has {lines} lines: does it still hold one thing?", path.display());
        let name = path.file_stem().unwrap().to_string_lossy().into_owned();
        assert!(!["utils", "util", "helpers", "common", "misc"].contains(&name.as_str()), "{}", path.display());
    }
}

#[test]
fn components_of_the_control_plane_meet_only_through_the_store() {
    let components = ["orchestrator", "allocator", "scheduler", "dispatcher"];
    for component in components {
        let mut files = Vec::new();
        sources(&root().join("crates/swarm-manager/src").join(component), &mut files);
        for path in files {
            let text = std::fs::read_to_string(&path).unwrap();
            for other in components.iter().filter(|other| **other != component) {
                assert!(!text.contains(&format!("crate::{other}")), "{} must not know {other}", path.display());
            }
        }
    }
}

/// Returns the source directory of every crate.
fn crates() -> Vec<(String, PathBuf)> {
    let folders = std::fs::read_dir(root().join("crates")).unwrap().map(|entry| entry.unwrap().path());
    let name = |path: &Path| path.file_name().unwrap().to_string_lossy().into_owned();
    let mut all: Vec<_> = folders.filter(|path| path.is_dir()).map(|path| (name(&path), path.join("src"))).collect();
    all.push(("swarmlab".to_owned(), root().join("src")));
    all
}

/// Returns a crate's source files except the test files, because tests may import from any module.
fn sources_without_tests(src: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    sources(src, &mut files);
    let of_tests = |part: &str| part == "tests" || part.ends_with("tests.rs");
    files.retain(|path| !path.strip_prefix(src).unwrap().iter().any(|part| of_tests(&part.to_string_lossy())));
    files
}

/// A module may use its parent's items, but modules with the same parent must not depend on each other in a cycle.
#[test]
fn modules_form_no_import_cycle() {
    let mut found = Vec::new();
    for (name, src) in crates() {
        let read =
            |path: &PathBuf| (path.strip_prefix(&src).unwrap().to_owned(), std::fs::read_to_string(path).unwrap());
        let cycles = imports::Crate::new(sources_without_tests(&src).iter().map(read)).cycles();
        found.extend(cycles.into_iter().map(|cycle| format!("{name}: {cycle}")));
    }
    assert!(found.is_empty(), "import cycles:\n{}", found.join("\n"));
}

/// `use Old::*` fails if `Old` is a type alias, and `cargo semver-checks` doesn't notice that.
#[test]
fn an_enums_former_name_is_a_re_export() {
    let sources: String = rust_files().iter().map(|path| std::fs::read_to_string(path).unwrap()).collect();
    let deprecated_items = sources.split("\n#[deprecated").filter_map(|rest| rest.lines().nth(1));
    let aliases: Vec<&str> = deprecated_items.filter(|item| item.starts_with("pub type ")).collect();
    assert!(!aliases.is_empty());

    for alias in aliases {
        let target = alias.trim_end_matches(';').rsplit([' ', ':']).next().unwrap();
        assert!(!sources.contains(&format!("pub enum {target} ")), "replace `{alias}` with a `pub use`");
    }
}

fn manifest(dir: &Path) -> toml::Table {
    std::fs::read_to_string(dir.join("Cargo.toml")).unwrap().parse().unwrap()
}

/// Manifests turn off the test programs that would be empty, so a new test could silently never run.
#[test]
fn every_test_is_in_a_program_that_runs() {
    for (name, src) in crates() {
        let dir = src.parent().unwrap();
        let manifest = manifest(dir);
        let is_off =
            |table: &str, key: &str| manifest.get(table).and_then(|table| table.get(key)?.as_bool()) == Some(false);

        for path in sources_without_tests(&src) {
            let text = std::fs::read_to_string(&path).unwrap();
            assert!(!(is_off("lib", "test") && text.contains("cfg(test)")), "{name} needs `test = true`");
            assert!(!(is_off("lib", "doctest") && has_doctest(&text)), "{} needs `doctest = true`", path.display());
        }

        if is_off("package", "autotests") {
            let main = std::fs::read_to_string(dir.join("tests/main.rs")).unwrap();
            for entry in std::fs::read_dir(dir.join("tests")).unwrap() {
                let file = entry.unwrap().file_name().into_string().unwrap();
                let module = file.strip_suffix(".rs").filter(|module| *module != "main");
                assert!(
                    module.is_none_or(|module| main.contains(&format!("mod {module};"))),
                    "{name}: list {file} in main.rs"
                );
            }
        }
    }
}

fn has_doctest(source: &str) -> bool {
    use pulldown_cmark::{CodeBlockKind, Event, Parser, Tag};

    let lines = source.lines().map(str::trim_start);
    let docs =
        Vec::from_iter(lines.map(|line| line.strip_prefix("///").or(line.strip_prefix("//!")).unwrap_or_default()));
    Parser::new(&docs.join("\n")).any(|event| {
        matches!(event, Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(kind))) if ["", "rust", "no_run"].contains(&&*kind))
    })
}

#[test]
fn the_workspace_hack_has_every_library() {
    const LINUX: &str = r#"cfg(target_os = "linux")"#;
    let top = manifest(root());
    let hack = &manifest(&root().join("crates/workspace-hack"))["target"][LINUX];

    for (name, library) in top["workspace"]["dependencies"].as_table().unwrap() {
        // Only static builds use `dlmalloc`.
        let is_needed = library.get("path").is_none() && name != "dlmalloc";
        assert_eq!(hack["dependencies"].get(name).is_some(), is_needed, "{name}");
    }
    assert_eq!(hack["build-dependencies"], top["target"][LINUX]["build-dependencies"]);
}
