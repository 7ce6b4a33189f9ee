//! Downloads the packages of `package-lock.json`, verifies their checksums, and unpacks the files that the library embeds.
//!
//! If that fails, the library is empty and the build continues with a warning, because only the browser needs it.

mod proxy;

use std::collections::BTreeMap;
use std::error::Error;
use std::io::{ErrorKind, Read};
use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use serde_json::{Value, json};
use sha2::{Digest, Sha512};

/// The environment variable that names a directory with copies of the packages.
const LOCAL_COPIES: &str = "SWARMLAB_WEB_LIBRARIES";
/// The environment variable that names a copy of [`XTERM`] alone.
const LOCAL_XTERM: &str = "SWARMLAB_XTERM_JS";
/// The environment variables that turn the warning into an error. A release sets the first.
const REQUIRED: [&str; 2] = ["SWARMLAB_REQUIRE_WEB_LIBRARIES", "SWARMLAB_REQUIRE_XTERM_JS"];
const XTERM: &str = "@xterm/xterm";
/// The files of [`XTERM`] that the `xterm-js` crate exports.
const XTERM_FILES: [&str; 3] = ["lib/xterm.js", "css/xterm.css", "LICENSE"];

type Result<T> = std::result::Result<T, Box<dyn Error>>;

struct Package {
    name: String,
    version: String,
    integrity: String,
    /// The files to embed. The first one is what importing the package's name loads.
    embed: Vec<String>,
}

#[derive(Default)]
struct Libraries {
    files: Vec<(String, String)>,
    imports: BTreeMap<String, String>,
    licences: String,
    xterm: [String; 3],
}

fn main() -> Result<()> {
    // The checksums fix the result, so a different source is no reason to run again.
    println!("cargo::rerun-if-changed=package.json");
    println!("cargo::rerun-if-changed=package-lock.json");
    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or("OUT_DIR isn't set")?);
    let packages = packages()?;

    let mut libraries = Libraries::default();
    if let Err(error) = packages.iter().try_for_each(|package| libraries.add(package)) {
        libraries.files.clear();
        warn(&packages, &*error);
        // Cargo takes a missing file for a changed one, so the next build tries again.
        println!("cargo::rerun-if-changed={}", out.join("never-created").display());
    }

    fs::write(out.join("files.rs"), format!("&{:?}", libraries.files))?;
    fs::write(out.join("xterm.rs"), format!("{:?}", libraries.xterm))?;
    fs::write(out.join("imports.json"), json!({ "imports": libraries.imports }).to_string())?;
    Ok(fs::write(out.join("LICENSES"), libraries.licences)?)
}

fn packages() -> Result<Vec<Package>> {
    let manifest: Value = serde_json::from_slice(&fs::read("package.json")?)?;
    let lock: Value = serde_json::from_slice(&fs::read("package-lock.json")?)?;

    let mut packages = Vec::new();
    for (name, embed) in manifest["embed"].as_object().ok_or("package.json has no `embed`")? {
        let locked = &lock["packages"][format!("node_modules/{name}")];
        let (Some(version), Some(integrity)) = (locked["version"].as_str(), locked["integrity"].as_str()) else {
            return Err(format!("package-lock.json doesn't pin {name}").into());
        };
        let embed = serde_json::from_value(embed.clone())?;
        packages.push(Package { name: name.clone(), version: version.into(), integrity: integrity.into(), embed });
    }

    // `xterm-js` works even if only its own package is available.
    packages.sort_by_key(|package| package.name != XTERM);
    Ok(packages)
}

fn warn(packages: &[Package], error: &dyn Error) {
    let level = if REQUIRED.iter().any(|name| env::var_os(name).is_some()) { "error" } else { "warning" };
    let message = error.to_string();
    let cause = message.lines().last().unwrap_or_default();
    let specs: Vec<String> = packages.iter().map(|package| format!("{}@{}", package.name, package.version)).collect();

    println!("cargo::{level}=can't get the page's libraries, so this build can't show labs in a browser: {cause}");
    println!(
        "cargo::{level}=build again with network access, or set {LOCAL_COPIES} to the absolute path of a directory with the \
         files from `npm pack {}`",
        specs.join(" ")
    );
}

impl Libraries {
    fn add(&mut self, package: &Package) -> Result<()> {
        let name = &package.name;
        let archive = package.fetch()?;

        for (index, file) in package.embed.iter().enumerate() {
            // Some web hosts don't serve `.mjs` as JavaScript.
            let path = format!("{name}/{}", file.replace(".mjs", ".js"));
            let specifier = if index == 0 { name } else { &path };
            self.imports.insert(specifier.clone(), format!("./{path}"));
            self.files.push((path, extract(&archive, file)?));
        }
        self.licences += &format!("\n==== {name} {}\n\n{}", package.version, extract(&archive, "LICENSE")?);

        if name == XTERM {
            for (text, file) in self.xterm.iter_mut().zip(XTERM_FILES) {
                *text = extract(&archive, file)?;
            }
        }
        Ok(())
    }
}

impl Package {
    /// Returns the verified package as a tar archive.
    fn fetch(&self) -> Result<Vec<u8>> {
        let packed = match self.local_copy() {
            Some(path) => fs::read(&path).map_err(|error| format!("{}: {error}", path.display()))?,
            None => download(&self.url())?,
        };

        let found = format!("sha512-{}", BASE64_STANDARD.encode(Sha512::digest(&packed)));
        if found != self.integrity {
            return Err(format!("the checksum of {} is {found}, but it should be {}", self.name, self.integrity).into());
        }

        let mut archive = Vec::new();
        flate2::read::GzDecoder::new(packed.as_slice()).read_to_end(&mut archive)?;
        Ok(archive)
    }

    fn local_copy(&self) -> Option<PathBuf> {
        let file = format!("{}-{}.tgz", self.name.trim_start_matches('@').replace('/', "-"), self.version);
        let in_directory = env::var_os(LOCAL_COPIES).map(|directory| PathBuf::from(directory).join(file));
        env::var_os(LOCAL_XTERM).filter(|_| self.name == XTERM).map(PathBuf::from).or(in_directory)
    }

    fn url(&self) -> String {
        let registry = ["npm_config_registry", "NPM_CONFIG_REGISTRY"].into_iter().find_map(|name| env::var(name).ok());
        let registry = registry.as_deref().unwrap_or("https://registry.npmjs.org").trim_end_matches('/');
        let unscoped = self.name.rsplit('/').next().unwrap_or_default();
        format!("{registry}/{}/-/{unscoped}-{}.tgz", self.name, self.version)
    }
}

fn extract(archive: &[u8], file: &str) -> Result<String> {
    for entry in tar::Archive::new(archive).entries()? {
        let mut entry = entry?;
        if entry.path()? == PathBuf::from("package").join(file) {
            let mut text = String::new();
            entry.read_to_string(&mut text)?;
            // The source map isn't served, so browsers shouldn't ask for it.
            text.truncate(text.rfind("//# sourceMappingURL=").unwrap_or(text.len()));
            return Ok(text);
        }
    }
    Err(format!("a package has no {file}").into())
}

/// Uses the machine's own client, which already knows its certificate authorities and the environment's proxy.
fn download(url: &str) -> Result<Vec<u8>> {
    let proxy = proxy::find(&env::current_dir()?, |name| env::var_os(name));
    let clients = [
        (
            "curl",
            "--fail --silent --show-error --location --retry 1 --connect-timeout 10 --max-time 300 --max-filesize 16000000",
        ),
        ("wget", "--no-verbose --tries=2 --timeout=60 --dns-timeout=10 --connect-timeout=10 --output-document=-"),
    ];
    for (program, options) in clients {
        let mut client = Command::new(program);
        client.args(options.split(' ')).arg(url);
        if let Some(proxy) = &proxy {
            proxy::apply(proxy, &mut client);
        }

        match client.output() {
            Ok(output) if output.status.success() => return Ok(output.stdout),
            Ok(output) => return Err(String::from_utf8_lossy(&output.stderr).trim().into()),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(format!("{program}: {error}").into()),
        }
    }
    Err("neither curl nor wget is installed".into())
}
