//! Encodes the script that sets up a riddle, so that a learner who opens it doesn't see the answer by accident.

use crate::unix_text;

/// The line of a shell script after which it's encoded.
const SEAL: &str = "\n# swarmlab: sealed\n";

/// Returns a fixture with Unix line endings and sealed, or `None` if it isn't a script. A script has a `#!` line, or its name
/// ends in `.sh` or `.bash`. Sealing it again changes nothing.
pub fn sealed_script(name: &str, content: &[u8]) -> Option<String> {
    let text = unix_text(core::str::from_utf8(content).ok()?);
    let is_script = text.starts_with("#!") || name.ends_with(".sh") || name.ends_with(".bash");
    is_script.then(|| sealed(text))
}

/// Encodes the part of a script after [`SEAL`] as octal escapes, which any shell can decode without another program.
fn sealed(script: String) -> String {
    let Some((head, secret)) = script.split_once(SEAL) else { return script };
    let encode = |bytes: &[u8]| bytes.iter().map(|byte| format!("\\0{byte:03o}")).collect::<String>();
    let lines: Vec<String> = secret.as_bytes().chunks(15).map(encode).collect();
    let notice = "# The rest is encoded, because it would give away an exercise. Look for the answer in the swarm.";
    format!("{head}\n{notice}\neval \"$(printf %b \\\n'{}')\"\n", lines.join("' \\\n'"))
}
