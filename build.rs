//! Embeds the book, the labs and their fixtures in the binary, so that it works from any directory. Also records the
//! commit and the address of the release, and sets the link options.
#![allow(clippy::disallowed_methods, reason = "it writes only to OUT_DIR")]

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

// These are build dependencies only for their features; see Cargo.toml.
#[cfg(target_os = "linux")]
use {fastrand as _, indexmap as _, libc as _, num_traits as _, protobuf as _, regex_automata as _, typenum as _};

/// The paths to embed. Anything else, such as a built book, is left out.
const ROOTS: [&str; 5] = ["book/src", "book/theme", "labs", "book.toml", "released-labs"];

/// The online book's machine loads its labs at run time, so editing the book doesn't change it.
const ROOTS_IN_PAGE: [&str; 1] = ["released-labs"];

/// Marks the start of the embedded bytes in the binary.
const MARK: [u8; 8] = *b"the book";

fn main() -> io::Result<()> {
    if env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system != "linux") {
        println!(
            "cargo::error=swarmlab needs Linux: on macOS or Windows, use its container image or the online book (see docs/install.md)."
        );
        return Ok(());
    }

    let here = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    let out = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    let mut files = Vec::new();
    println!("cargo:rerun-if-env-changed=SWARMLAB_IN_PAGE");
    let roots: &[&str] = if env::var_os("SWARMLAB_IN_PAGE").is_some() { &ROOTS_IN_PAGE } else { &ROOTS };
    for root in roots {
        let path = here.join(root);
        if path.exists() {
            // Cargo watches a directory recursively.
            println!("cargo:rerun-if-changed={}", path.display());
            collect(&path, &mut files)?;
        }
    }
    println!("cargo:rerun-if-changed=build.rs");

    // Pass the version and the release's download address to the compiler.
    let commit = commit(&here).map(|commit| format!(" ({commit})")).unwrap_or_default();
    println!("cargo:rustc-env=SWARMLAB_VERSION={}{commit}", env!("CARGO_PKG_VERSION"));
    let manifest = fs::read_to_string(here.join("Cargo.toml"))?;
    let address =
        manifest.lines().find_map(|line| line.strip_prefix("address = ")).unwrap_or_default().trim_matches('"');
    println!("cargo:rerun-if-changed=Cargo.toml");
    println!("cargo:rustc-env=SWARMLAB_RELEASE={}", address.replace("{version}", env!("CARGO_PKG_VERSION")));
    link_at_fixed_address();

    files.sort();
    // One contiguous blob can be erased from a copy of the binary, so that a lab's nodes can't read the solutions.
    let mut bytes = MARK.to_vec();
    let mut code = String::from("pub static FILES: &[(&str, usize, usize)] = &[\n");
    for file in files {
        let name = file.trim_prefix(&here).to_string_lossy().replace('\\', "/");
        let from = bytes.len();
        bytes.extend(fs::read(&file)?);
        let _ = writeln!(code, "    ({name:?}, {from}, {}),", bytes.len());
    }
    let _ = writeln!(code, "];\npub static MARK: [u8; {}] = {MARK:?};", MARK.len());
    let _ = writeln!(code, "pub static BYTES: [u8; {}] = *include_bytes!(\"carried\");", bytes.len());
    fs::write(out.join("carried"), bytes)?;
    fs::write(out.join("embedded.rs"), code)
}

/// Returns the abbreviated commit that is being built, from a packaged crate or a Git checkout.
fn commit(here: &Path) -> Option<String> {
    if let Ok(packaged) = fs::read_to_string(here.join(".cargo_vcs_info.json")) {
        return Some(packaged.split('"').skip_while(|word| *word != "sha1").nth(2)?.get(..8)?.to_owned());
    }
    // Sources without Git's files may be inside some other repository.
    fs::symlink_metadata(here.join(".git")).ok()?;
    let git = |args: &[&str]| {
        let output = Command::new("git").args(args).current_dir(here).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    // Every commit and checkout appends to this log.
    if let Some(log) = git(&["rev-parse", "--git-path", "logs/HEAD"]).filter(|log| here.join(log).exists()) {
        println!("cargo:rerun-if-changed={log}");
    }
    git(&["rev-parse", "--short=8", "HEAD"])
}

/// Links the binary at a fixed address instead of as a position-independent executable (PIE).
///
/// The loader relocates a PIE's pointer tables (about 3 MB here) at every start, so processes can't share those pages.
/// Every container has its own shim process, and at a fixed address the shims share the pages and start faster. The
/// cost is that ASLR applies only to libraries, the heap and the stack.
fn link_at_fixed_address() {
    let target = |key: &str| env::var(key).unwrap_or_default();
    if target("CARGO_CFG_TARGET_OS") == "linux" && target("CARGO_CFG_TARGET_ENV") == "gnu" {
        println!("cargo:rustc-link-arg-bins=-no-pie");
    }
    // Static builds run the linker directly, without a C compiler in front of it.
    let to_linker = if target("RUSTC_LINKER").ends_with("rust-lld") { "" } else { "-Wl," };
    // `.cargo/config.toml` compiles with partial RELRO for cheaper calls. This restores full RELRO at link time.
    println!("cargo:rustc-link-arg-bins={to_linker}-znow");
    // The build ID identifies this build; see `lab_sandbox::build_identity`.
    println!("cargo:rustc-link-arg-bins={to_linker}--build-id=sha1");
}

fn collect(path: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    if path.is_file() {
        files.push(path.to_owned());
        return Ok(());
    }
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        if !entry.file_name().to_string_lossy().starts_with('.') {
            collect(&entry.path(), files)?;
        }
    }
    Ok(())
}
