//! Moves files between home directories.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use tempfile::TempDir;

use super::*;

fn home(files: &[(&str, &str)]) -> TempDir {
    let home = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = home.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    home
}

fn carry(from: &TempDir, to: &TempDir, rules: &Rules) -> Vec<String> {
    let mut archive = Vec::new();
    assert_eq!(pack::pack(from.path(), &mut archive).unwrap(), [""; 0]);
    merge(archive.as_slice(), to.path(), rules).unwrap().into_iter().map(|file| file.to).collect()
}

fn contents(home: &TempDir) -> Vec<String> {
    let read = |name| Some(format!("{name}={}", fs::read_to_string(home.path().join(&name)).ok()?));
    listing::of_all(home.path()).into_keys().filter_map(read).collect()
}

#[test]
fn only_files_that_differ_from_the_labs_are_carried() {
    let old = home(&[("untouched", "lab"), ("app/edited", "lab"), (".bash_history", "ls")]);
    listing::mark_as_written(old.path(), listing::of_all(old.path())).unwrap();
    fs::write(old.path().join("app/edited"), "own").unwrap();
    fs::write(old.path().join("차 notes"), "own").unwrap();
    fs::set_permissions(old.path().join("차 notes"), fs::Permissions::from_mode(0o4750)).unwrap();
    symlink("/nowhere", old.path().join("link")).unwrap();

    let new = home(&[("app/edited", "lab")]);
    for _twice in 0..2 {
        assert_eq!(carry(&old, &new, &Rules::new(Conflict::Keep, ".mine")), ["app/edited.mine"]);
        assert_eq!(contents(&new), ["app/edited=lab", "app/edited.mine=own", "차 notes=own"]);
    }
    assert_eq!(fs::read_link(new.path().join("link")).unwrap(), Path::new("/nowhere"));
    assert_eq!(new.path().join("차 notes").metadata().unwrap().permissions().mode() & 0o7777, 0o750);
}

#[test]
fn the_record_of_version_1_is_read() {
    let old = home(&[("tea", "tea\n"), (".swarmlab-written", include_str!("written-1.json"))]);
    let mut archive = Vec::new();
    pack::pack(old.path(), &mut archive).unwrap();
    assert!(archive.is_empty());
}

#[test]
fn a_file_that_gives_way_displaces_no_other() {
    let old = home(&[("a", "third"), ("a.mine", "first"), ("a.mine-2", "second"), ("b/inside", "own")]);
    let new = home(&[("a", "lab"), ("b", "lab")]);
    carry(&old, &new, &Rules::new(Conflict::Keep, ".mine"));
    assert_eq!(
        contents(&new),
        ["a=lab", "a.mine=first", "a.mine-2=second", "a.mine-3=third", "b=lab", "b.mine/inside=own"]
    );
}

#[test]
fn reserved_names_stay_free_and_the_books_files_are_not_piled_up() {
    let old = home(&[("answer", "own"), ("demo/file", "book"), ("other", "own")]);
    let mut rules = Rules::new(Conflict::Keep, ".mine");
    rules.reserved = ["answer".into(), "demo".into()].into();
    rules.from_book = listing::of_paths(old.path(), ["demo/file".into()]).into_iter().collect();

    let new = home(&[]);
    carry(&old, &new, &rules);
    assert_eq!(contents(&new), ["answer.mine=own", "other=own"]);
}

#[test]
fn each_kind_of_conflict_has_its_winner() {
    let old = home(&[("changed", "own"), ("deleted", "own")]);
    for (conflict, expected) in [
        (Conflict::Replace, "changed=own deleted=own"),
        (Conflict::Keep, "changed=lab changed.mine=own deleted=own"),
        (Conflict::KeepChanges, "changed=lab changed.mine=own deleted.mine=own"),
    ] {
        let new = home(&[("changed", "lab")]);
        carry(&old, &new, &Rules::new(conflict, ".mine"));
        assert_eq!(contents(&new).join(" "), expected);
    }
}

#[test]
fn a_file_beyond_the_limit_is_named_and_the_others_are_kept() {
    let old = home(&[("notes", "own")]);
    fs::File::create(old.path().join("big")).unwrap().set_len(MAX_MIB << 20).unwrap();

    let mut archive = Vec::new();
    assert_eq!(pack::pack(old.path(), &mut archive).unwrap(), ["/root/big (only 256 MiB are kept from each node)"]);
    let new = home(&[]);
    merge(archive.as_slice(), new.path(), &Rules::new(Conflict::Keep, ".mine")).unwrap();
    assert_eq!(contents(&new), ["notes=own"]);
}
