//! Copies the parts of the machine's `/etc` that programs in a lab need, such as library paths, certificates and
//! protocol names. Files that would reveal who uses the machine, or for what, aren't copied.

use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::Path;

/// The entries of `/etc` to copy, if they exist.
const NEEDED: [&str; 38] = [
    "alternatives",
    "bash.bashrc",
    "bash_completion.d",
    "ca-certificates",
    "ca-certificates.conf",
    "crypto-policies",
    "debian_version",
    "gai.conf",
    "host.conf",
    "inputrc",
    "issue",
    "ld-musl-aarch64.path",
    "ld-musl-x86_64.path",
    "ld.so.cache",
    "ld.so.conf",
    "ld.so.conf.d",
    "localtime",
    "login.defs",
    "lsb-release",
    "magic",
    "mime.types",
    "nanorc",
    "nsswitch.conf",
    "os-release",
    "perl",
    "pki",
    "profile",
    "profile.d",
    "protocols",
    "python3",
    "rpc",
    "services",
    "shells",
    "ssl",
    "static",
    "terminfo",
    "timezone",
    "vim",
];
/// The lowest ID of a regular user account.
const FIRST_REGULAR_ID: u32 = 1000;
const NOBODY: u32 = 65534;
/// The maximum directory depth to copy. Real trees have three or four levels.
const MAX_DEPTH: usize = 8;

/// Copies the entries of `/etc` that a lab needs. They can't be bind-mounted instead, because each node puts an overlay
/// on `/etc`, and an overlay doesn't show the mounts below it.
pub fn copy(from: &Path, to: &Path) -> io::Result<()> {
    for name in NEEDED {
        copy_entry(&from.join(name), &to.join(name), 0)?;
    }
    for name in ["passwd", "group"] {
        let text = fs::read_to_string(from.join(name)).unwrap_or_default();
        fs::write(to.join(name), system_accounts(&text))?;
    }
    Ok(())
}

/// Copies one entry recursively, skipping anything that is missing or unreadable.
fn copy_entry(from: &Path, to: &Path, depth: usize) -> io::Result<()> {
    let Ok(kind) = fs::symlink_metadata(from).map(|found| found.file_type()) else { return Ok(()) };
    if kind.is_symlink() {
        // Most of `/etc/alternatives` is links to manual pages, and creating them would be a large part of a boot.
        match fs::read_link(from) {
            Ok(target) if !is_manual_page(&target) => symlink(target, to),
            _ => Ok(()),
        }
    } else if kind.is_file() {
        fs::read(from).map_or(Ok(()), |bytes| fs::write(to, bytes))
    } else if kind.is_dir() && depth < MAX_DEPTH {
        fs::create_dir(to)?;
        for entry in fs::read_dir(from).into_iter().flatten().flatten() {
            copy_entry(&entry.path(), &to.join(entry.file_name()), depth + 1)?;
        }
        Ok(())
    } else {
        Ok(())
    }
}

fn is_manual_page(path: &Path) -> bool {
    path.parent().is_some_and(|dir| dir.iter().any(|part| part == "man"))
}

/// Filters the contents of `/etc/passwd` or `/etc/group`, keeping only the lines for system users and groups.
fn system_accounts(text: &str) -> String {
    text.lines().filter(|line| is_system_account(line)).flat_map(|line| [line, "\n"]).collect()
}

fn is_system_account(line: &str) -> bool {
    let number = line.split(':').nth(2).and_then(|number| number.parse::<u32>().ok());
    number.is_some_and(|number| number < FIRST_REGULAR_ID || number == NOBODY)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn needed_files_are_copied_but_user_accounts_and_other_files_are_not() {
        let dir = tempfile::tempdir().unwrap();
        let from = dir.path().join("from");
        let to = dir.path().join("to");
        for folder in [&from.join("ssl/certs"), &from.join("wireguard"), &to] {
            fs::create_dir_all(folder).unwrap();
        }
        fs::write(from.join("ssl/certs/one"), "certificate").unwrap();
        fs::write(from.join("wireguard/home.conf"), "key").unwrap();
        symlink("/usr/share/zoneinfo/Asia/Seoul", from.join("localtime")).unwrap();
        fs::create_dir(from.join("alternatives")).unwrap();
        symlink("/usr/bin/mawk", from.join("alternatives/awk")).unwrap();
        symlink("/usr/share/man/man1/mawk.1.gz", from.join("alternatives/awk.1.gz")).unwrap();
        let system = "root:x:0:0:root:/root:/bin/bash\nnobody:x:65534:65534::/:/bin/false\n";
        fs::write(from.join("passwd"), format!("{system}mira:x:1000:1000:Mira Kim:/home/mira:/bin/zsh\n")).unwrap();

        copy(&from, &to).unwrap();

        assert_eq!(fs::read(to.join("ssl/certs/one")).unwrap(), b"certificate");
        assert!(fs::symlink_metadata(to.join("localtime")).unwrap().is_symlink());
        assert_eq!(fs::read_to_string(to.join("passwd")).unwrap(), system);
        let alternatives: Vec<_> = fs::read_dir(to.join("alternatives")).unwrap().flatten().collect();
        assert_eq!(alternatives.iter().map(fs::DirEntry::file_name).collect::<Vec<_>>(), ["awk"]);
        assert!(!to.join("wireguard").exists());
    }
}
