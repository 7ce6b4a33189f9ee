//! Downloads xterm.js, pinned by version and checksum, and unpacks the files that the library embeds.
//!
//! If that fails, the files are empty and the build continues with a warning, because only the browser needs them.

use std::error::Error;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

use sha2::{Digest, Sha256};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const SHA256: &str = "908e66e04af6c8dc6b00dd3b54de088e2e81e5ed866284fd6c2fb3c2d1c7a3f6";
const FILES: [&str; 3] = ["package/lib/xterm.js", "package/css/xterm.css", "package/LICENSE"];
/// The environment variable that names a local copy of the package.
const LOCAL_COPY: &str = "SWARMLAB_XTERM_JS";
/// The environment variable that turns the warning into an error. A release sets it.
const REQUIRED: &str = "SWARMLAB_REQUIRE_XTERM_JS";

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result<()> {
    // The checksum fixes the result, so a different source is no reason to run again.
    println!("cargo::rerun-if-changed=build.rs");
    let registry = ["npm_config_registry", "NPM_CONFIG_REGISTRY"].into_iter().find_map(|name| env::var(name).ok());
    let registry = registry.as_deref().unwrap_or("https://registry.npmjs.org").trim_end_matches('/');
    let url = format!("{registry}/@xterm/xterm/-/xterm-{VERSION}.tgz");

    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or("OUT_DIR isn't set")?);
    match install(&url, &out) {
        Ok(()) => Ok(()),
        Err(error) => go_without(&url, &out, &*error),
    }
}

fn go_without(url: &str, out: &Path, error: &dyn Error) -> Result<()> {
    for name in FILES.iter().filter_map(|file| Path::new(file).file_name()) {
        fs::write(out.join(name), "")?;
    }
    // Cargo takes a missing file for a changed one, so the next build tries again.
    println!("cargo::rerun-if-changed={}", out.join("never-created").display());

    let level = if env::var_os(REQUIRED).is_some() { "error" } else { "warning" };
    let message = error.to_string();
    let cause = message.lines().last().unwrap_or_default();
    println!("cargo::{level}=can't get xterm.js, so this build can't show labs in a browser: {cause}");
    println!(
        "cargo::{level}=build again with network access, or set {LOCAL_COPY} to the absolute path of a copy of {url}"
    );
    Ok(())
}

fn install(url: &str, out: &Path) -> Result<()> {
    let package = match env::var_os(LOCAL_COPY) {
        Some(path) => fs::read(&path).map_err(|error| format!("{}: {error}", path.display()))?,
        None => download(url)?,
    };
    let found = format!("{:x}", Sha256::digest(&package));
    if found != SHA256 {
        return Err(format!("the package's SHA-256 is {found}, but it should be {SHA256}").into());
    }
    for entry in tar::Archive::new(flate2::read::GzDecoder::new(package.as_slice())).entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        if let Some(name) = path.file_name().filter(|_| FILES.iter().any(|file| Path::new(file) == path)) {
            let mut text = String::new();
            entry.read_to_string(&mut text)?;
            // The source map isn't served, so browsers shouldn't ask for it.
            fs::write(
                out.join(name),
                text.rsplit_once("//# sourceMappingURL=").map_or(text.as_str(), |(code, _)| code),
            )?;
        }
    }
    Ok(())
}

/// Uses the machine's own client, which already knows its proxies and certificate authorities.
fn download(url: &str) -> Result<Vec<u8>> {
    let clients = [
        (
            "curl",
            "--fail --silent --show-error --location --retry 1 --connect-timeout 10 --max-time 300 --max-filesize 16000000",
        ),
        ("wget", "--no-verbose --tries=2 --timeout=60 --dns-timeout=10 --connect-timeout=10 --output-document=-"),
    ];
    for (program, options) in clients {
        match Command::new(program).args(options.split(' ')).arg(url).output() {
            Ok(output) if output.status.success() => return Ok(output.stdout),
            Ok(output) => return Err(String::from_utf8_lossy(&output.stderr).trim().into()),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => return Err(format!("{program}: {error}").into()),
        }
    }
    Err("neither curl nor wget is installed".into())
}
