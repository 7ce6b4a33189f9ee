//! [xterm.js](https://xtermjs.org), the terminal in the book's pages.
//!
//! The build script downloads the npm package `@xterm/xterm` and verifies its checksum. It needs `curl` or `wget`, but
//! not Node.js. To build offline, set `SWARMLAB_XTERM_JS` to the absolute path of the package's `.tgz` file. A mirror in
//! `npm_config_registry` is honored.
//!
//! To upgrade, change this crate's version, which is the package's, and the checksum in `build.rs`.

/// The script, which defines the global `Terminal`.
pub const SCRIPT: &str = include_str!(concat!(env!("OUT_DIR"), "/xterm.js"));

/// The style sheet.
pub const STYLE: &str = include_str!(concat!(env!("OUT_DIR"), "/xterm.css"));

/// The licence, which must be distributed with the script.
pub const LICENCE: &str = include_str!(concat!(env!("OUT_DIR"), "/LICENSE"));
