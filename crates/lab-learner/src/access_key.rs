//! The secret in the URLs of `swarmlab serve` and `swarmlab console`.

use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;

use classroom::room::code::digits;

use crate::progress_file::ProgressFile;
use crate::progress_file::student::random;
use lab_runner::error::CliError;

/// The length of the access key in characters (125 bits).
const KEY_LENGTH: usize = 25;

/// Returns the access key that is part of every web page's URL. The key is stored on disk, so that a page that is open
/// in the browser can reconnect after the server restarts.
pub fn load_or_create() -> Result<String, CliError> {
    let path = ProgressFile::access_key_path()?;
    let saved = fs::read_to_string(&path).unwrap_or_default();
    if saved.len() == KEY_LENGTH && saved.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return Ok(saved);
    }
    let io = CliError::io("cannot save the access key");
    let key = digits(u128::from_be_bytes(random().map_err(CliError::io("cannot generate an access key"))?), KEY_LENGTH);
    fs::create_dir_all(path.parent().unwrap_or(&path)).map_err(&io)?;
    // Recreate the file, so that only its owner can read it.
    let _ = fs::remove_file(&path);
    let file = fs::File::options().write(true).create_new(true).mode(0o600).open(&path);
    file.and_then(|mut file| file.write_all(key.as_bytes())).map_err(&io)?;
    Ok(key)
}
