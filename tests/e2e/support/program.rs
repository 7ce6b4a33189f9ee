//! Writes the programs that a test executes.

use std::io::{self, Read};
use std::path::Path;
use std::process::{Command, Stdio};

/// Writes an executable file, in a separate process. If this process wrote it, a child that another test spawns could inherit
/// the descriptor, and executing a file that is open for writing fails with "Text file busy".
pub fn write_program(path: &Path, mut content: impl Read) {
    let script = r#"cat >"$0" && chmod 755 "$0""#;
    let mut writer = Command::new("sh").args(["-c", script]).arg(path).stdin(Stdio::piped()).spawn().unwrap();
    io::copy(&mut content, &mut writer.stdin.take().unwrap()).unwrap();

    let status = writer.wait().unwrap();
    assert!(status.success(), "writing {}: {status}", path.display());
}
