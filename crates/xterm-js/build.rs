//! Downloads xterm.js, pinned by version and checksum, and unpacks the files that the library embeds.

use std::error::Error;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::{env, fs};

use sha2::{Digest, Sha256};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const SHA256: &str = "908e66e04af6c8dc6b00dd3b54de088e2e81e5ed866284fd6c2fb3c2d1c7a3f6";
const FILES: [&str; 3] = ["package/lib/xterm.js", "package/css/xterm.css", "package/LICENSE"];
/// The environment variable that names a local copy of the package.
const LOCAL_COPY: &str = "SWARMLAB_XTERM_JS";

type Result<T> = std::result::Result<T, Box<dyn Error>>;

fn main() -> ExitCode {
    // The checksum fixes the result, so a different source is no reason to run again.
    println!("cargo::rerun-if-changed=build.rs");
    let registry = ["npm_config_registry", "NPM_CONFIG_REGISTRY"].into_iter().find_map(|name| env::var(name).ok());
    let registry = registry.as_deref().unwrap_or("https://registry.npmjs.org").trim_end_matches('/');
    let url = format!("{registry}/@xterm/xterm/-/xterm-{VERSION}.tgz");
    let Err(error) = install(&url) else { return ExitCode::SUCCESS };
    eprintln!("can't get xterm.js {VERSION}, the terminal of `swarmlab serve`: {error}");
    eprintln!("To build without network access, download {url} and set {LOCAL_COPY} to its absolute path.");
    ExitCode::FAILURE
}

fn install(url: &str) -> Result<()> {
    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or("OUT_DIR isn't set")?);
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
        ("curl", "--fail --silent --show-error --location --retry 3 --max-time 300 --max-filesize 16000000"),
        ("wget", "--no-verbose --tries=4 --timeout=60 --output-document=-"),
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
