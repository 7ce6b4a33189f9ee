//! Builds a lab's `/etc`. From the machine, it takes only what the machine's programs need in order to run, such as library
//! paths, certificates and protocol names.
//!
//! Files that would reveal who uses the machine, or for what, aren't copied. Neither are those through which a package changes
//! how every shell or name lookup behaves, such as `bash.bashrc`, `profile.d` and `nsswitch.conf`. A lab has its own, or none.

use std::fs;
use std::io;
use std::os::unix::fs::symlink;
use std::path::Path;

/// The entries of `/etc` to copy, if they exist.
const NEEDED: [&str; 30] = [
    "alternatives",
    "ca-certificates",
    "ca-certificates.conf",
    "crypto-policies",
    "debian_version",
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
    "os-release",
    "perl",
    "pki",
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
/// What Docker Engine also needs, to confine its containers as the machine's kernel expects.
const FOR_DOCKERD: [&str; 3] = ["apparmor", "apparmor.d", "selinux"];
/// The files that are the same in every lab.
const OWN: [(&str, &str); 2] = [
    ("nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\nservices: files\nprotocols: files\n"),
    ("profile", "if [ -n \"$BASH\" ] && [ -n \"$PS1\" ] && [ -r ~/.bashrc ]; then . ~/.bashrc; fi\n"),
];
/// The lowest ID of a regular user account.
const FIRST_REGULAR_ID: u32 = 1000;
const NOBODY: u32 = 65534;
/// The maximum directory depth to copy. Real trees have three or four levels.
const MAX_DEPTH: usize = 8;

/// Copies the entries of `/etc` that a lab needs. They can't be bind-mounted instead, because each node puts an overlay
/// on `/etc`, and an overlay doesn't show the mounts below it.
pub fn copy(from: &Path, to: &Path, runs_dockerd: bool) -> io::Result<()> {
    for name in NEEDED.into_iter().chain(FOR_DOCKERD.into_iter().filter(|_| runs_dockerd)) {
        copy_entry(&from.join(name), &to.join(name), 0)?;
    }
    for (name, text) in OWN {
        fs::write(to.join(name), text)?;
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

        copy(&from, &to, false).unwrap();

        assert_eq!(fs::read(to.join("ssl/certs/one")).unwrap(), b"certificate");
        assert!(fs::symlink_metadata(to.join("localtime")).unwrap().is_symlink());
        assert_eq!(fs::read_to_string(to.join("passwd")).unwrap(), system);
        let alternatives: Vec<_> = fs::read_dir(to.join("alternatives")).unwrap().flatten().collect();
        assert_eq!(alternatives.iter().map(fs::DirEntry::file_name).collect::<Vec<_>>(), ["awk"]);
        assert!(!to.join("wireguard").exists());
    }

    #[test]
    fn what_packages_add_to_shells_and_name_lookups_stays_on_the_machine() {
        let from = tempfile::tempdir().unwrap();
        for name in ["profile.d/a.sh", "bash_completion.d/a", "ufw/ufw.conf", "bash.bashrc", "profile", "nsswitch.conf"]
        {
            let file = from.path().join(name);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, "from a package").unwrap();
        }

        for runs_dockerd in [false, true] {
            let to = tempfile::tempdir().unwrap();
            copy(from.path(), to.path(), runs_dockerd).unwrap();
            for entry in fs::read_dir(to.path()).unwrap().flatten() {
                assert_ne!(fs::read_to_string(entry.path()).unwrap(), "from a package", "{entry:?}");
            }
        }
    }
}
