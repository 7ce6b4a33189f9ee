//! Lists the files in `src/page`, so that the library can embed them.
#![allow(clippy::disallowed_methods, reason = "it writes only to OUT_DIR")]

use std::error::Error;
use std::path::Path;
use std::{env, fs, io};

const PAGE: &str = "src/page";

fn main() -> Result<(), Box<dyn Error>> {
    // The online book's machine serves no pages, so editing them needn't rebuild it.
    println!("cargo::rerun-if-env-changed=SWARMLAB_IN_PAGE");
    let mut names = Vec::new();
    if env::var_os("SWARMLAB_IN_PAGE").is_none() {
        println!("cargo::rerun-if-changed={PAGE}");
        list("", &mut names)?;
    }
    names.sort();

    let mut entries = String::new();
    for name in names {
        entries += &format!(r#"("{name}", include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/{PAGE}/{name}"))),"#);
    }
    Ok(fs::write(Path::new(&env::var("OUT_DIR")?).join("page.rs"), format!("&[{entries}]"))?)
}

fn list(prefix: &str, names: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(Path::new(PAGE).join(prefix))? {
        let entry = entry?;
        let name = format!("{prefix}{}", entry.file_name().display());
        if entry.file_type()?.is_dir() {
            list(&format!("{name}/"), names)?;
        } else if name.ends_with(".js") || name.ends_with(".css") {
            names.push(name);
        }
    }
    Ok(())
}
