//! Embeds the book, the labs and their fixtures in the binary, so that it works from any directory.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

/// The paths to embed. Anything else, such as a built book, is left out.
const ROOTS: [&str; 4] = ["book/src", "book/theme", "labs", "book.toml"];

/// Marks the start of the embedded bytes in the binary.
const MARK: [u8; 8] = *b"the book";

fn main() -> io::Result<()> {
    let here = PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default());
    let out = PathBuf::from(env::var_os("OUT_DIR").unwrap_or_default());
    let mut files = Vec::new();
    for root in ROOTS {
        let path = here.join(root);
        if path.exists() {
            // Cargo watches a directory recursively.
            println!("cargo:rerun-if-changed={}", path.display());
            collect(&path, &mut files)?;
        }
    }
    println!("cargo:rerun-if-changed=build.rs");
    link_at_fixed_address();
    files.sort();
    // One contiguous blob can be erased from a copy of the binary, so that a lab's nodes can't read the solutions.
    let mut bytes = MARK.to_vec();
    let mut code = String::from("pub static FILES: &[(&str, usize, usize)] = &[\n");
    for file in files {
        let name = file.strip_prefix(&here).unwrap_or(&file).to_string_lossy().replace('\\', "/");
        let from = bytes.len();
        bytes.extend(fs::read(&file)?);
        let _ = writeln!(code, "    ({name:?}, {from}, {}),", bytes.len());
    }
    let _ = writeln!(code, "];\npub static MARK: [u8; {}] = {MARK:?};", MARK.len());
    let _ = writeln!(code, "pub static BYTES: [u8; {}] = *include_bytes!(\"carried\");", bytes.len());
    fs::write(out.join("carried"), bytes)?;
    fs::write(out.join("embedded.rs"), code)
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
    // `.cargo/config.toml` compiles with partial RELRO for cheaper calls. This restores full RELRO at link time.
    println!("cargo:rustc-link-arg-bins=-Wl,-z,now");
    // The build ID identifies this build; see `lab_sandbox::build_identity`.
    println!("cargo:rustc-link-arg-bins=-Wl,--build-id");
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
