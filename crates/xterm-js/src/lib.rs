//! [xterm.js](https://xtermjs.org), the terminal in the book's pages.
//!
//! This crate keeps the names of release 0.2.0. `web-libraries` downloads the package. If it can't, the constants are empty
//! and [`check`] fails.

/// The script, which defines the global `Terminal`.
pub const SCRIPT: &str = web_libraries::XTERM[0];

/// The style sheet.
pub const STYLE: &str = web_libraries::XTERM[1];

/// The licence, which must be distributed with the script.
pub const LICENCE: &str = web_libraries::XTERM[2];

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
