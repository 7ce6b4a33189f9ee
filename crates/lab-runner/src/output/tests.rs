#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use super::*;

fn write(dir: &Path, files: &[(&str, &str)]) -> Result<Written, CliError> {
    let out = OutputDir::open(dir, Kind::Book, &[dir.join("source")])?;
    let mut batch = out.batch()?;
    files.iter().try_for_each(|(name, text)| batch.add(name, text))?;
    batch.replace_all("");
    batch.commit()
}

fn save(dir: &Path, name: &str, text: &str) -> io::Result<()> {
    fs::create_dir_all(dir.join(name).parent().unwrap())?;
    fs::write(dir.join(name), text)
}

fn tree(dir: &Path) -> BTreeMap<String, String> {
    let files = walkdir::WalkDir::new(dir).into_iter().flatten().filter(|entry| entry.file_type().is_file());
    let name = |path: &Path| path.strip_prefix(dir).unwrap().display().to_string();
    files.map(|file| (name(file.path()), fs::read_to_string(file.path()).unwrap())).collect()
}

fn listing(dir: &Path) -> Vec<String> {
    tree(dir)
        .iter()
        .filter(|(name, _)| !name.ends_with("book.json"))
        .map(|(name, text)| format!("{name}={text}"))
        .collect()
}

#[test]
fn a_second_run_replaces_its_own_files_and_moves_edited_ones_aside() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    write(dir, &[("a", "1"), ("b", "1"), ("old/c", "1")]).unwrap();
    save(dir, "b", "edited").unwrap();
    save(dir, "mine", "mine").unwrap();

    write(dir, &[("a", "2"), ("b", "2")]).unwrap();

    assert_eq!(listing(dir), [".swarmlab-output/kept-1/b=edited", "a=2", "b=2", "mine=mine"]);
    assert!(!dir.join("old").exists());
}

#[test]
fn a_users_file_stays_theirs_although_it_once_had_our_content() {
    let dir = tempfile::tempdir().unwrap();
    save(dir.path(), "a", "same").unwrap();

    write(dir.path(), &[("a", "same")]).unwrap();
    write(dir.path(), &[]).unwrap();

    assert_eq!(listing(dir.path()), ["a=same"]);
}

#[test]
fn the_output_of_an_earlier_release_is_moved_aside_once() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    ["index.html", "toc.html", "mine"].iter().for_each(|name| save(dir, name, "0").unwrap());

    write(dir, &[("index.html", "1"), ("toc.html", "0")]).unwrap();
    write(dir, &[("index.html", "2"), ("toc.html", "2")]).unwrap();

    assert_eq!(listing(dir), [".swarmlab-output/kept-1/index.html=0", "index.html=2", "mine=0", "toc.html=2"]);
}

#[test]
fn nothing_is_written_to_an_input_through_a_link_or_outside() {
    let top = tempfile::tempdir().unwrap();
    let dir = top.path().join("out");
    save(&dir, "source/page", "mine").unwrap();
    symlink(top.path(), dir.join("link")).unwrap();

    for name in ["source/page", "source/new", "source", "link/new", "link", "../new"] {
        assert!(write(&dir, &[("a", "1"), (name, "1")]).is_err(), "{name}");
    }
    assert!(OutputDir::open(&dir.join("link/absent/../out/source/new"), Kind::Book, &[dir.join("source")]).is_err());
    assert_eq!(listing(top.path()), ["out/source/page=mine"]);
}

#[test]
fn a_record_cannot_reach_outside_its_directory() {
    let top = tempfile::tempdir().unwrap();
    let dir = top.path().join("out");
    save(top.path(), "a", "1").unwrap();
    write(&dir, &[("sub/a", "1")]).unwrap();
    let record = tree(&dir)[".swarmlab-output/book.json"].clone();

    fs::remove_dir_all(dir.join("sub")).unwrap();
    symlink(top.path(), dir.join("sub")).unwrap();
    write(&dir, &[]).unwrap();

    save(&dir, ".swarmlab-output/book.json", &record.replace("sub/a", "../a")).unwrap();
    assert!(write(&dir, &[]).unwrap_err().to_string().contains("book.json is damaged"));
    assert_eq!(listing(top.path()), ["a=1"]);
}

#[test]
fn a_record_of_version_1_is_read() {
    let dir = tempfile::tempdir().unwrap();
    save(dir.path(), ".swarmlab-output/book.json", include_str!("record-1.json")).unwrap();
    save(dir.path(), "index.html", "").unwrap();

    write(dir.path(), &[("index.html", "new")]).unwrap();

    assert_eq!(listing(dir.path()), ["index.html=new"]);
}

#[test]
fn no_sequence_of_runs_and_edits_loses_a_users_text() {
    const NAMES: [[&str; 2]; 3] = [["a", "a/x"], ["b", "b/y/z"], ["c/one", "c/two"]];

    for seed in 0..40 {
        let mut random = fastrand::Rng::with_seed(seed);
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();

        for round in 0..12 {
            if random.u8(..3) == 0 {
                let _ = save(dir, NAMES[random.usize(..3)][random.usize(..2)], &format!("mine {round}"));
            }
            let text = round.to_string();
            let names = NAMES.iter().filter_map(|names| names.get(random.usize(..3)));
            let files: Vec<_> = names.map(|name| (*name, text.as_str())).collect();

            let before = tree(dir);
            let result = write(dir, &files);
            let after = tree(dir);

            match result {
                Ok(_) => assert!(files.iter().all(|(name, _)| after[*name] == text), "seed {seed}"),
                Err(error) => assert_eq!(before, after, "seed {seed}: {error}"),
            }
            for own in before.values().filter(|text| text.starts_with("mine")) {
                assert!(after.values().any(|text| text == own), "seed {seed}: lost {own}");
            }
        }
    }
}
