//! The files in `/etc/ufw`. `ufw.conf` has lines of `KEY=VALUE`, and `user.rules` and `user6.rules` have one rule on each line.
//! They may be edited by hand, and a missing one means the defaults.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use atomic_file::AtomicFile;
use nix::fcntl::{Flock, FlockArg};

use super::error::UfwError;
use super::firewall::{Edit, Firewall, Traffic};
use super::rule::{self, Action, Family};

const SETTINGS: &str = "ufw.conf";
const LISTS: [(Family, &str); 2] = [(Family::V4, "user.rules"), (Family::V6, "user6.rules")];
const FORMAT_VERSION: &str = "1";
const HEADER: &str = "# Written by swarmlab's stand-in for ufw. After editing it, run `ufw reload`.\n";
/// The maximum size of a file, in bytes. The longest list of rules fits.
const MAX_BYTES: u64 = 256 << 10;

/// The directory with the configuration.
pub struct Store {
    dir: PathBuf,
}

impl Store {
    pub fn at(dir: &Path) -> Self {
        Self { dir: dir.to_owned() }
    }

    /// Creates the directory, and makes other commands wait with their changes until the result is dropped.
    pub fn lock(&self) -> Result<Flock<File>, UfwError> {
        let lock = || {
            fs::create_dir_all(&self.dir)?;
            Flock::lock(File::open(&self.dir)?, FlockArg::LockExclusive).map_err(|(_, errno)| io::Error::from(errno))
        };
        lock().map_err(failed("lock", &self.dir))
    }

    /// Reads everything except the rules.
    pub fn read_settings(&self) -> Result<Firewall, UfwError> {
        let mut firewall = Firewall::default();
        self.for_each_line(SETTINGS, |line| read_setting(&mut firewall, line))?;
        Ok(firewall)
    }

    pub fn read(&self) -> Result<Firewall, UfwError> {
        let mut firewall = self.read_settings()?;
        for (family, name) in LISTS {
            self.for_each_line(name, |line| read_rule(&mut firewall, family, line))?;
        }
        Ok(firewall)
    }

    pub fn write(&self, firewall: &Firewall) -> Result<(), UfwError> {
        for (family, name) in LISTS {
            self.write_lines(name, firewall.list(family).iter().map(ToString::to_string))?;
        }

        let enabled = format!("ENABLED={}", if firewall.is_enabled { "yes" } else { "no" });
        let policies =
            Traffic::ALL.map(|traffic| format!("{}={}", policy_key(traffic), firewall.policy(traffic).name()));
        self.write_lines(SETTINGS, [format!("FORMAT_VERSION={FORMAT_VERSION}"), enabled].into_iter().chain(policies))
    }

    /// Renames the files by adding `suffix`, even if they are damaged, and writes the defaults. Returns ufw's message.
    #[allow(clippy::disallowed_methods, reason = "moves a file aside, as ufw does")]
    pub fn reset(&self, suffix: &str) -> Result<String, UfwError> {
        let mut message = String::new();
        for name in LISTS.map(|(_, name)| name).into_iter().chain([SETTINGS]) {
            let path = self.dir.join(name);
            let backup = self.dir.join(format!("{name}.{suffix}"));
            match fs::rename(&path, &backup) {
                Ok(()) => message += &format!("Backing up '{name}' to '{}'\n", backup.display()),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(failed("rename", &path)(error)),
            }
        }

        self.write(&Firewall::default())?;
        Ok(message)
    }

    /// Calls `read` for each line that is neither empty nor a comment.
    fn for_each_line(&self, name: &str, mut read: impl FnMut(&str) -> Result<(), UfwError>) -> Result<(), UfwError> {
        let path = self.dir.join(name);
        let text = match read_text(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            text => text.map_err(failed("read", &path))?,
        };

        for (index, line) in text.trim_start_matches('\u{feff}').lines().map(str::trim).enumerate() {
            if !line.is_empty() && !line.starts_with('#') {
                read(line).map_err(|error| UfwError::Damaged {
                    path: path.clone(),
                    line: index + 1,
                    source: error.into(),
                })?;
            }
        }
        Ok(())
    }

    fn write_lines(&self, name: &str, lines: impl Iterator<Item = String>) -> Result<(), UfwError> {
        let path = self.dir.join(name);
        let text = lines.fold(HEADER.to_owned(), |text, line| text + &line + "\n");

        let write = || {
            let file = AtomicFile::create(&path, atomic_file::ORDINARY)?;
            file.as_file().write_all(text.as_bytes())?;
            file.commit_synced()
        };
        write().map_err(failed("write", &path))
    }
}

fn read_text(path: &Path) -> io::Result<String> {
    // A node runs `ufw reload` as it boots, so a pipe in this place mustn't make it wait.
    let file = File::options().read(true).custom_flags(nix::libc::O_NONBLOCK).open(path)?;
    let text = io::read_to_string(file.take(MAX_BYTES + 1))?;
    if text.len() as u64 > MAX_BYTES {
        return Err(io::Error::other(format!("it is larger than {} KiB", MAX_BYTES >> 10)));
    }
    Ok(text)
}

fn read_setting(firewall: &mut Firewall, line: &str) -> Result<(), UfwError> {
    let (key, value) = line.split_once('=').ok_or(UfwError::Syntax)?;
    let value = value.trim_matches('"');
    let invalid_value = || UfwError::Token(value.to_owned());

    match (key, value) {
        ("FORMAT_VERSION", FORMAT_VERSION) | ("LOGLEVEL", _) => {}
        ("FORMAT_VERSION", _) => return Err(UfwError::Newer(value.to_owned())),
        ("ENABLED", "yes" | "no") => firewall.is_enabled = value == "yes",
        ("ENABLED", _) => return Err(invalid_value()),
        _ => {
            let traffic = Traffic::ALL.into_iter().find(|traffic| policy_key(*traffic) == key);
            let traffic = traffic.ok_or_else(|| UfwError::Token(key.to_owned()))?;
            firewall.set_policy(traffic, Action::named(value).ok_or_else(invalid_value)?);
        }
    }
    Ok(())
}

fn read_rule(firewall: &mut Firewall, family: Family, line: &str) -> Result<(), UfwError> {
    // Only a comment is quoted, and it contains no quote.
    let (bare, comment) = line.split_once('\'').unzip();
    let comment = comment.map(|quoted| quoted.strip_suffix('\'').ok_or(UfwError::Syntax)).transpose()?;
    let words: Vec<&str> = bare.unwrap_or(line).split_whitespace().chain(comment).collect();

    let (rule, families) = rule::parse(&words)?;
    if !families.contains(&family) {
        return Err(UfwError::OtherFamily);
    }
    firewall.edit(Edit::Append, &rule, &[family]).map(drop)
}

fn policy_key(traffic: Traffic) -> String {
    format!("DEFAULT_{}", traffic.name().to_uppercase())
}

fn failed(verb: &'static str, path: &Path) -> impl FnOnce(io::Error) -> UfwError {
    let path = path.to_owned();
    move |source| UfwError::File { verb, path, source }
}
