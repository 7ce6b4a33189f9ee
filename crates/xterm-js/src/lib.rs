//! [xterm.js](https://xtermjs.org), the terminal in the book's pages.
//!
//! The build script downloads the npm package `@xterm/xterm` and verifies its checksum. It needs `curl` or `wget`, but
//! not Node.js. To build offline, set `SWARMLAB_XTERM_JS` to the absolute path of the package's `.tgz` file. A mirror in
//! `npm_config_registry` is honored. If the package is unavailable, the constants are empty and [`check`] fails. Set
//! `SWARMLAB_REQUIRE_XTERM_JS` to fail the build instead.
//!
//! To upgrade, change this crate's version, which is the package's, and the checksum in `build.rs`.

/// The script, which defines the global `Terminal`.
pub const SCRIPT: &str = include_str!(concat!(env!("OUT_DIR"), "/xterm.js"));

/// The style sheet.
pub const STYLE: &str = include_str!(concat!(env!("OUT_DIR"), "/xterm.css"));

/// The licence, which must be distributed with the script.
pub const LICENCE: &str = include_str!(concat!(env!("OUT_DIR"), "/LICENSE"));

/// The error for a build that couldn't get xterm.js.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Missing;

impl std::fmt::Display for Missing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "this swarmlab was built without xterm.js, the browser's terminal, because the download failed. Build it \
             again with network access, or with SWARMLAB_XTERM_JS set to the absolute path of the file that \
             `npm pack @xterm/xterm@{}` writes",
            env!("CARGO_PKG_VERSION")
        )
    }
}

impl std::error::Error for Missing {}

/// Checks that this build includes xterm.js.
///
/// # Errors
/// If the build couldn't get it. The message has the remedy.
pub fn check() -> Result<(), Missing> {
    if SCRIPT.is_empty() { Err(Missing) } else { Ok(()) }
}
