//! Builds the online book. It has the same pages as `swarmlab serve`, with an emulated machine instead of a server, so
//! any static file host can serve it. `docs/online-book.md` describes the files.

pub(crate) mod labs;
mod machine;

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use serde_json::json;

use crate::files;
use lab_runner::digest;
pub use machine::{Machine, MachineError};

/// Files, by their relative paths.
type Tree = BTreeMap<String, Vec<u8>>;

/// Returns the files that make a built book the online book. `source` is the directory that has its `book/` and `labs/`.
pub fn site(book: &Path, source: &Path, machine: &Machine) -> io::Result<Tree> {
    let front_end: Tree = files::front_end().map(|(path, text)| (path.clone(), compact(&path, text).into())).collect();
    let live_dir = format!("live-{}", hash(&front_end));
    let mut site: Tree = front_end.into_iter().map(|(path, bytes)| (format!("{live_dir}/{path}"), bytes)).collect();
    let scripts: Vec<String> = site.keys().filter(|path| path.ends_with("js")).cloned().collect();

    let labs = labs::select(source)?;
    let labs_file = format!("labs-{}.bin", hash(&labs));
    site.insert(labs_file.clone(), labs::pack(&labs)?);
    site.extend(machine.files.iter().map(|(path, bytes)| (format!("{}/{path}", machine::DIRECTORY), bytes.clone())));

    // A service worker controls only the directory that it's in.
    site.insert("service-worker.js".into(), format!("import \"./{live_dir}/online/worker.js\";\n").into());
    site.extend(files::read_tree(book)?);

    let id = hash(&site);
    let edition = json!({ "id": id, "labs": labs_file, "machine": machine.manifest, "scripts": scripts });
    site.insert("edition.json".into(), edition.to_string().into());

    for (name, bytes) in &mut site {
        *bytes = files::inject_scripts(name, std::mem::take(bytes), &live_dir, Some(&id));
    }
    Ok(site)
}

/// Drops the indentation and documentation of the editor's libraries, which aren't published in minified form. That is safe
/// while their pinned versions have no string that spans lines. Their licences are in a file of their own.
fn compact(path: &str, text: &str) -> String {
    if !(path.starts_with("lib/@codemirror/") || path.starts_with("lib/@lezer/")) {
        return text.to_owned();
    }

    let mut code = String::new();
    let mut lines = text.lines().map(str::trim_start);
    while let Some(line) = lines.next() {
        if line == "/**" {
            lines.find(|line| *line == "*/");
        } else {
            code.extend([line, "\n"]);
        }
    }
    code
}

fn hash(tree: &Tree) -> String {
    let parts: Vec<&[u8]> = tree.iter().flat_map(|(path, bytes)| [path.as_bytes(), bytes]).collect();
    digest::key(&parts)[..12].to_owned()
}
