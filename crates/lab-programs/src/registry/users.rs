//! Registry authentication against a file written by `htpasswd -B`. Also implements the `htpasswd` command, because
//! labs don't have Apache's.

use std::collections::HashSet;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Mutex;
use std::{fs, io};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

use super::names::Digest;
use crate::lock;

/// The maximum size of the htpasswd file, and the maximum length of a username or password, in bytes.
const MAX_FILE_SIZE: usize = 1 << 20;
const MAX_CREDENTIAL_LENGTH: usize = 1024;
/// The hash that a password is checked against if the user doesn't exist. Rejecting an unknown user then takes as long
/// as rejecting a wrong password.
const DUMMY_HASH: &str = "$2b$05$CCCCCCCCCCCCCCCCCCCCC.E5YPO9kmyuRGyh0XouQYb4YMJKvyOeW";
/// The bcrypt cost factor, as in Apache's `htpasswd -B`.
const COST: u32 = 5;

/// The users of a registry.
#[derive(Debug)]
pub struct Users {
    pub realm: String,
    path: PathBuf,
    /// A cache of verified credentials, because bcrypt is slow and a client sends hundreds of requests. Each item is a
    /// digest of the username, the password and the password hash from the htpasswd file.
    known: Mutex<HashSet<Digest>>,
}

impl Users {
    /// Opens the htpasswd file at `path`, and fails if it can't be read. The file is reread for each request, so users
    /// can be changed without a restart.
    pub fn new(realm: String, path: PathBuf) -> io::Result<Self> {
        let users = Self { realm, path, known: Mutex::default() };
        users.read().map(|_| users)
    }

    fn read(&self) -> io::Result<String> {
        let text = fs::read_to_string(&self.path)?;
        if text.len() > MAX_FILE_SIZE {
            return Err(io::Error::other("the file is larger than 1 MiB"));
        }
        Ok(text)
    }

    /// Returns whether this `Authorization` header has valid credentials.
    pub fn admits(&self, authorization: Option<&str>) -> io::Result<bool> {
        let Some((name, password)) = authorization.and_then(credentials) else { return Ok(false) };
        let htpasswd = self.read()?;
        let mut entries = htpasswd.lines().filter_map(|line| line.trim().split_once(':'));
        let hash = entries.find(|(user, _)| *user == name).map(|(_, hash)| hash);

        // bcrypt is slow, so credentials that have been verified are cached.
        let cache_key = Digest::of(format!("{name}\n{password}\n{}", hash.unwrap_or_default()).as_bytes());
        if lock(&self.known).contains(&cache_key) {
            return Ok(true);
        }

        // The dummy hash makes an unknown user take as long as a wrong password.
        let is_valid = bcrypt::verify(&password, hash.unwrap_or(DUMMY_HASH)).unwrap_or(false) && hash.is_some();
        if is_valid {
            let mut known = lock(&self.known);
            // Clear the cache so that entries for old passwords don't accumulate.
            if known.len() > htpasswd.lines().count() {
                known.clear();
            }
            known.insert(cache_key);
        }
        Ok(is_valid)
    }
}

/// Parses the username and password of a `Basic` authorization header (RFC 7617).
fn credentials(authorization: &str) -> Option<(String, String)> {
    let (scheme, credentials) = authorization.split_once(' ')?;
    let credentials = BASE64_STANDARD.decode(credentials.trim()).ok()?;
    let (name, password) = std::str::from_utf8(&credentials).ok()?.split_once(':')?;
    let fits = scheme.eq_ignore_ascii_case("basic")
        && name.len() <= MAX_CREDENTIAL_LENGTH
        && password.len() <= MAX_CREDENTIAL_LENGTH;
    fits.then(|| (name.to_owned(), password.to_owned()))
}

/// Prints an htpasswd entry. Supports `htpasswd -nbB NAME PASSWORD`, and `htpasswd -niB NAME` with the password on
/// stdin.
pub fn htpasswd(args: Vec<String>) -> ExitCode {
    const USAGE: &str =
        "usage: htpasswd -nbB NAME PASSWORD, or htpasswd -niB NAME (the password is read from standard input)";

    let Some((name, password)) = read_user(&args) else {
        crate::installed::explain("htpasswd", USAGE);
        return ExitCode::from(2);
    };
    if name.is_empty() || name.contains([':', '\n']) || name.len() > MAX_CREDENTIAL_LENGTH {
        eprintln!(
            "htpasswd: the username must be 1 to {MAX_CREDENTIAL_LENGTH} bytes long and contain no colon or newline"
        );
        return ExitCode::from(6);
    }

    match bcrypt::hash_with_result(password, COST) {
        Ok(hash) => {
            println!("{name}:{}\n", hash.format_for_version(bcrypt::Version::TwoY));
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("htpasswd: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Returns the username and password for `htpasswd`, or `None` if its command line isn't supported.
fn read_user(args: &[String]) -> Option<(&str, String)> {
    let (name, password) = parse_user(args)?;
    if let Some(password) = password {
        return Some((name, password.to_owned()));
    }

    let mut typed = String::new();
    io::stdin().read_line(&mut typed).ok()?;
    Some((name, typed.trim_end_matches('\n').to_owned()))
}

/// Returns the username on a supported command line of `htpasswd`, and the password unless it comes from standard input.
pub(crate) fn parse_user(args: &[String]) -> Option<(&str, Option<&str>)> {
    let (flags, positional): (Vec<&String>, Vec<&String>) = args.iter().partition(|arg| arg.starts_with('-'));
    let mut flags: Vec<char> = flags.iter().flat_map(|flag| flag.trim_start_matches('-').chars()).collect();
    flags.sort_unstable();
    flags.dedup();

    match (&flags[..], &positional[..]) {
        (['B', 'b', 'n'], &[name, password]) => Some((name, Some(password))),
        (['B', 'i', 'n'], &[name]) => Some((name, None)),
        _ => None,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn changes_to_the_htpasswd_file_apply_immediately() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("htpasswd");
        let basic = |credentials: &str| Some(format!("Basic {}", BASE64_STANDARD.encode(credentials)));
        // Build an entry like the one that Apache's `htpasswd -nbB alice secret` writes.
        let line = |password| format!("alice:{}\n", bcrypt::hash(password, 4).unwrap());
        fs::write(&path, line("secret")).unwrap();
        let users = Users::new("lab".into(), path.clone()).unwrap();

        let admits = |credentials: &str| users.admits(basic(credentials).as_deref()).unwrap();
        // The second call is answered from the cache.
        assert!(admits("alice:secret") && admits("alice:secret"));
        assert!(!admits("alice:Secret") && !admits("bob:secret") && !admits("alice"));
        assert!(!users.admits(None).unwrap() && !users.admits(Some("Bearer x")).unwrap());

        fs::write(&path, line("other")).unwrap();
        assert!(!admits("alice:secret") && admits("alice:other"));
    }

    #[test]
    fn a_missing_htpasswd_file_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        assert!(Users::new("lab".into(), folder.path().join("none")).is_err());
    }

    #[test]
    fn the_dummy_hash_is_valid() {
        assert!(
            bcrypt::verify("", DUMMY_HASH).is_ok(),
            "the dummy hash must be valid, or checking it would return early"
        );
    }
}
