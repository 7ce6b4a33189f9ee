//! Stops a build of the whole workspace on another operating system, before Linux-only code produces pages of errors. Cargo
//! runs this script early, because most crates depend on this one. The binary's own build script has the same check.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system != "linux") {
        println!(
            "cargo::error=swarmlab needs Linux: on macOS or Windows, use its container image or the online book (see docs/install.md)."
        );
    }
}
