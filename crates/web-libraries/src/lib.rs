//! The JavaScript libraries of the book's pages: xterm.js for terminals, CodeMirror for the editor and lit-html for rendering.
//!
//! The build script downloads the packages that `package-lock.json` pins. It needs `curl` or `wget`, but not Node.js, and
//! honors Cargo's proxy setting and a mirror in `npm_config_registry`.
//! To build offline, set `SWARMLAB_WEB_LIBRARIES` to a directory with the packages.
//! If they are unavailable, [`check`] fails. Set `SWARMLAB_REQUIRE_WEB_LIBRARIES` to fail the build instead.
//!
//! To upgrade, run `npm install --save-exact PACKAGE@VERSION` here. `embed` in `package.json` lists the files that browsers
//! load, including those of indirect dependencies.
//!
//! This crate is internal to the `swarmlab` binary and has no stable API.

/// Each file's path and text.
pub static FILES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

/// An import map, in JSON, from the packages' names to their paths in [`FILES`]. Each path starts with `./`.
pub const IMPORT_MAP: &str = include_str!(concat!(env!("OUT_DIR"), "/imports.json"));

/// The licences, which must be distributed with the files.
pub const LICENCES: &str = include_str!(concat!(env!("OUT_DIR"), "/LICENSES"));

/// xterm.js as a classic script, its style sheet and its licence, for the `xterm-js` crate.
pub const XTERM: [&str; 3] = include!(concat!(env!("OUT_DIR"), "/xterm.rs"));

/// The error for a build that couldn't get the libraries.
#[derive(Debug, Clone, Copy)]
pub struct Missing;

impl std::fmt::Display for Missing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(
            "this swarmlab was built without xterm.js and the page's other libraries, because their download failed. Build it \
             again with network access, or with SWARMLAB_WEB_LIBRARIES set as the build's warning describes",
        )
    }
}

impl std::error::Error for Missing {}

/// Checks that this build includes the libraries.
///
/// # Errors
/// If the build couldn't get them. The message has the remedy.
pub fn check() -> Result<(), Missing> {
    if FILES.is_empty() { Err(Missing) } else { Ok(()) }
}
