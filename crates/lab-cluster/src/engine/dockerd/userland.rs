//! Finds the files that a set of programs needs to run in a container: the programs, their loader and, transitively,
//! the shared libraries in their ELF tables. Libraries loaded with `dlopen` aren't detected.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

const FOLDERS: [&str; 6] = ["/usr/local/bin", "/usr/bin", "/bin", "/usr/sbin", "/sbin", "/usr/local/sbin"];
/// Libraries that older versions of glibc load with `dlopen` to look up hostnames and usernames.
const UNLISTED: [&str; 2] = ["libnss_files.so.2", "libnss_dns.so.2"];

/// Returns a map from paths in the image to files on this machine. It covers those `programs` that are installed, and
/// every file that these programs or `binary` need to run.
pub fn collect(programs: &[&str], binary: &Path) -> io::Result<BTreeMap<PathBuf, PathBuf>> {
    let folders = library_folders();
    let mut files = BTreeMap::new();
    let mut queue: Vec<PathBuf> = vec![binary.to_path_buf()];
    for name in programs {
        if let Some(path) = FOLDERS.iter().map(|dir| Path::new(dir).join(name)).find(|path| path.is_file()) {
            queue.push(path.clone());
            files.insert(canonical(&path), path);
        }
    }

    for path in UNLISTED.iter().filter_map(|name| find(name, &folders)) {
        queue.push(path.clone());
        files.insert(canonical(&path), path);
    }

    // Follow the dependencies transitively.
    while let Some(path) = queue.pop() {
        let Some(needs) = elf_needs(&fs::read(&path)?) else {
            continue; // A script only works if its interpreter is in `programs`.
        };
        let libraries = needs.libraries.iter().filter_map(|name| find(name, &folders));
        for need in libraries.chain(needs.loader.map(PathBuf::from)) {
            if need.is_file() && !files.contains_key(&canonical(&need)) {
                files.insert(canonical(&need), need.clone());
                queue.push(need);
            }
        }
    }
    Ok(files)
}

/// Resolves the symlinks in a path's directory, but keeps the file name.
fn canonical(path: &Path) -> PathBuf {
    match (path.parent().map(fs::canonicalize), path.file_name()) {
        (Some(Ok(folder)), Some(name)) => folder.join(name),
        _ => path.to_path_buf(),
    }
}

fn find(name: &str, folders: &[PathBuf]) -> Option<PathBuf> {
    folders.iter().map(|folder| folder.join(name)).find(|path| path.is_file())
}

/// Returns the dynamic loader's default search path and the directories in `/etc/ld.so.conf.d`.
fn library_folders() -> Vec<PathBuf> {
    let triplet = format!("{}-linux-gnu", std::env::consts::ARCH);
    let mut folders: Vec<PathBuf> = ["/lib/", "/usr/lib/"].iter().map(|dir| Path::new(dir).join(&triplet)).collect();
    folders.extend(["/lib64", "/usr/lib64", "/lib", "/usr/lib", "/usr/local/lib"].map(PathBuf::from));

    let mut configured: Vec<PathBuf> =
        fs::read_dir("/etc/ld.so.conf.d").into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    configured.sort();
    for file in configured {
        let text = fs::read_to_string(file).unwrap_or_default();
        folders.extend(text.lines().map(str::trim).filter(|line| line.starts_with('/')).map(PathBuf::from));
    }
    folders
}

const PT_LOAD: u64 = 1;
const PT_DYNAMIC: u64 = 2;
const PT_INTERP: u64 = 3;
const DT_NULL: u64 = 0;
const DT_NEEDED: u64 = 1;
const DT_STRTAB: u64 = 5;

#[derive(Debug, Default, PartialEq, Eq)]
struct Needs {
    loader: Option<String>,
    libraries: Vec<String>,
}

/// Returns the dynamic loader and the libraries that a 64-bit little-endian ELF file needs. Returns `None` for any
/// other kind of file.
fn elf_needs(bytes: &[u8]) -> Option<Needs> {
    if bytes.get(..6)? != b"\x7fELF\x02\x01" {
        return None;
    }
    let elf = Elf(bytes);
    let segments = elf.segments()?;
    let segment = |kind| segments.iter().rfind(|segment| segment.kind == kind);

    let loader = segment(PT_INTERP).and_then(|interpreter| elf.text(interpreter.offset));
    let libraries = match segment(PT_DYNAMIC) {
        Some(dynamic) => elf.libraries(dynamic, &segments)?,
        // A static binary has no dynamic section.
        None => Vec::new(),
    };
    Some(Needs { loader, libraries })
}

/// The contents of an ELF file. The offsets of its fields are those in elf(5).
struct Elf<'a>(&'a [u8]);

/// An entry of the program header table.
struct Segment {
    kind: u64,
    offset: u64,
    address: u64,
    size: u64,
}

impl Segment {
    /// Returns where a virtual address is in the file, if this segment loads it.
    fn offset_of(&self, address: u64) -> Option<u64> {
        let within = address.checked_sub(self.address)?;
        (self.kind == PT_LOAD && within < self.size).then(|| self.offset + within)
    }
}

impl Elf<'_> {
    fn segments(&self) -> Option<Vec<Segment>> {
        let table = self.number(32, 8)?;
        let entry_size = self.number(54, 2)?;
        let count = self.number(56, 2)?;

        let mut segments = Vec::new();
        for index in 0..count {
            let entry = table.checked_add(index * entry_size)?;
            segments.push(Segment {
                kind: self.number(entry, 4)?,
                offset: self.number(entry + 8, 8)?,
                address: self.number(entry + 16, 8)?,
                size: self.number(entry + 32, 8)?,
            });
        }
        Some(segments)
    }

    /// Reads the libraries' names. The `dynamic` segment gives each as an offset into a string table.
    fn libraries(&self, dynamic: &Segment, segments: &[Segment]) -> Option<Vec<String>> {
        let mut name_offsets = Vec::new();
        let mut string_table = None;
        for index in 0..dynamic.size / 16 {
            let entry = dynamic.offset + index * 16;
            let tag = self.number(entry, 8)?;
            let value = self.number(entry + 8, 8)?;
            match tag {
                DT_NULL => break,
                DT_NEEDED => name_offsets.push(value),
                DT_STRTAB => string_table = segments.iter().find_map(|segment| segment.offset_of(value)),
                _ => {}
            }
        }

        let string_table = string_table?;
        Some(name_offsets.into_iter().filter_map(|offset| self.text(string_table.checked_add(offset)?)).collect())
    }

    fn number(&self, at: u64, size: usize) -> Option<u64> {
        let at = usize::try_from(at).ok()?;
        let mut word = [0u8; 8];
        word[..size].copy_from_slice(self.0.get(at..at.checked_add(size)?)?);
        Some(u64::from_le_bytes(word))
    }

    fn text(&self, at: u64) -> Option<String> {
        let rest = self.0.get(usize::try_from(at).ok()?..)?;
        let end = rest.iter().position(|byte| *byte == 0)?;
        Some(String::from_utf8_lossy(&rest[..end]).into_owned())
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_not_elf_has_no_dependencies() {
        assert_eq!(elf_needs(b"#!/bin/sh\n"), None);
        assert_eq!(elf_needs(b""), None);
        assert_eq!(elf_needs(b"\x7fELF\x02\x01 and then it ends"), None);
    }

    #[test]
    fn our_own_binary_names_its_loader_or_is_static() {
        let needs = elf_needs(&fs::read("/proc/self/exe").unwrap()).unwrap();
        assert_eq!(needs.loader.is_some(), !needs.libraries.is_empty());
    }

    #[test]
    fn collecting_a_shell_includes_its_binary() {
        let files = collect(&["sh"], Path::new("/proc/self/exe")).unwrap();
        assert!(files.keys().any(|path| path.ends_with("bin/sh")), "{files:?}");
        assert!(files.keys().all(|path| path.is_absolute()));
    }
}
