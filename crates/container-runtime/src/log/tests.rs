//! Tests the writer and the reader together, on real files.
#![allow(clippy::unwrap_used)]

use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::PathBuf;

use nix::sys::stat::Mode;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};

use super::*;
use crate::config::{LogLimits, LogStorage};

struct Log {
    root: tempfile::TempDir,
    files: LogFiles,
    storage: LogStorage,
}

impl Log {
    fn new(storage: LogStorage) -> Self {
        let root = tempfile::tempdir().unwrap();
        Self { files: LogFiles::new(root.path(), "id", storage), root, storage }
    }

    fn writer(&self, limits: LogLimits) -> LogWriter {
        LogWriter::open(self.files.clone(), self.storage, limits).unwrap()
    }

    fn path(&self, age: u32) -> PathBuf {
        self.files.dir.join(self.files.name_at(age))
    }

    fn cut(&self, length: u64) {
        File::options().write(true).open(self.path(0)).unwrap().set_len(length).unwrap();
    }

    fn reader(&self) -> LogReader {
        LogReader::open(self.files.clone())
    }

    fn tail(&self, lines: usize) -> LogReader {
        block_on(LogReader::tail(self.files.clone(), lines, |_| true)).unwrap()
    }
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(work)
}

fn entries(reader: &mut LogReader) -> Vec<LogEntry> {
    block_on(async {
        let mut all = Vec::new();
        while let Some(entry) = reader.next().await.unwrap() {
            all.push(entry);
        }
        all
    })
}

fn lines(reader: &mut LogReader) -> Vec<String> {
    entries(reader).into_iter().map(|entry| String::from_utf8(entry.bytes).unwrap()).collect()
}

#[test]
fn lines_are_stored_whole_and_in_dockers_format() {
    let log = Log::new(LogStorage::JsonFile);
    let mut writer = log.writer(LogLimits::default());
    assert!(!writer.write(Stream::Stdout, b"on", 1).unwrap());
    assert!(writer.write(Stream::Stderr, b"\"err\"\xff\n", 1_500_000_000).unwrap());
    writer.write(Stream::Stdout, b"e\ntwo\nlast", 3).unwrap();
    writer.flush(4).unwrap();

    let text = fs::read_to_string(log.root.path().join("id/id-json.log")).unwrap();
    assert_eq!(
        text.lines().next().unwrap(),
        r#"{"log":"\"err\"�\n","stream":"stderr","time":"1970-01-01T00:00:01.5Z"}"#
    );
    let mut reader = log.reader();
    assert_eq!(lines(&mut reader)[1..], ["one\n", "two\n", "last"]);

    writer.write(Stream::Stdout, b"more\n", 5).unwrap();
    assert_eq!(lines(&mut reader), ["more\n"]);
}

#[test]
fn rotation_bounds_the_files_and_readers_cross_them() {
    for max_files in [1, 3] {
        let log = Log::new(LogStorage::JsonFile);
        let mut follower = log.reader();
        let mut followed = Vec::new();
        let written: Vec<String> = (0..600).map(|number| format!("line {number}\n")).collect();
        for run in written.chunks(20) {
            log.writer(LogLimits { max_size: 4096, max_files })
                .write(Stream::Stdout, run.concat().as_bytes(), 0)
                .unwrap();
            followed.extend(lines(&mut follower));
        }
        assert_eq!(followed, written);

        assert_eq!(fs::read_dir(&log.files.dir).unwrap().count(), max_files as usize);
        assert!((1..max_files).all(|age| (4096..4200).contains(&log.path(age).metadata().unwrap().len())));
        let kept = lines(&mut log.reader());
        assert!(written.ends_with(&kept));
        for count in [0, 1, 100, 1000] {
            assert_eq!(lines(&mut log.tail(count)), kept[kept.len().saturating_sub(count)..]);
        }
    }
}

#[test]
fn a_log_continues_after_it_was_truncated_anywhere() {
    let record = r#"{"log":"one\n","stream":"stdout","time":"1970-01-01T00:00:00Z"}"#.len() as u64;
    for length in 0..record {
        let log = Log::new(LogStorage::JsonFile);
        let mut writer = log.writer(LogLimits::default());
        let mut follower = log.reader();
        writer.write(Stream::Stdout, b"one\n", 0).unwrap();
        assert_eq!(lines(&mut follower), ["one\n"]);

        log.cut(length);
        writer.write(Stream::Stdout, b"two\n", 1_000_000_000).unwrap();
        for reader in [&mut follower, &mut log.reader(), &mut log.tail(5)] {
            assert_eq!(lines(reader), ["two\n"], "cut at {length}");
        }
    }
}

#[test]
fn a_long_line_is_stored_in_parts_of_whole_characters_and_counts_once() {
    let log = Log::new(LogStorage::JsonFile);
    let long = "€".repeat(MAX_LINE - 9) + "\n";
    log.writer(LogLimits::default()).write(Stream::Stdout, format!("first\n{long}").as_bytes(), 1).unwrap();

    assert_eq!(entries(&mut log.tail(1)).iter().map(|part| part.partial).collect::<Vec<_>>(), [true, true, false]);
    assert_eq!(lines(&mut log.tail(1)).concat(), long);
}

#[test]
fn links_and_pipes_are_neither_read_nor_written() {
    let other = Log::new(LogStorage::JsonFile);
    other.writer(LogLimits::default()).write(Stream::Stdout, b"private\n", 0).unwrap();
    let log = Log::new(LogStorage::JsonFile);

    symlink(&other.files.dir, &log.files.dir).unwrap();
    assert!(lines(&mut log.reader()).is_empty());
    assert!(LogWriter::open(log.files.clone(), log.storage, LogLimits::default()).is_err());
    files::remove_dir(&log.files.dir);

    fs::remove_file(&log.files.dir).unwrap();
    fs::create_dir(&log.files.dir).unwrap();
    symlink(other.path(0), log.path(0)).unwrap();
    nix::unistd::mkfifo(&log.path(1), Mode::S_IRWXU).unwrap();
    assert!(lines(&mut log.reader()).is_empty());

    log.writer(LogLimits::default()).write(Stream::Stdout, b"own\n", 0).unwrap();
    fs::hard_link(log.path(0), log.path(2)).unwrap();
    assert_eq!(lines(&mut log.reader()), ["own\n"]);
    assert_eq!(lines(&mut log.tail(9)), ["own\n"]);

    files::remove_dir(&log.files.dir);
    assert!(!log.files.dir.exists());
    assert_eq!(lines(&mut other.reader()), ["private\n"]);
}

#[test]
fn an_endless_line_is_skipped() {
    let log = Log::new(LogStorage::JsonFile);
    let mut writer = log.writer(LogLimits::default());
    writer.write(Stream::Stdout, b"before\n", 0).unwrap();
    log.cut(1 << 20);
    writer.write(Stream::Stdout, b"after\n", 0).unwrap();

    assert_eq!(lines(&mut log.reader()), ["before\n", "after\n"]);
    assert_eq!(lines(&mut log.tail(2)), ["before\n", "after\n"]);
    assert_eq!(lines(&mut log.tail(1)), ["after\n"]);
}

#[test]
fn only_a_large_disk_has_a_reserve() {
    assert!(writer::is_in_reserve(500 << 30, 900 << 20));
    assert!(!writer::is_in_reserve(500 << 30, 2 << 30));
    assert!(!writer::is_in_reserve(1 << 30, 0));
}

#[test]
fn an_old_log_is_converted_up_to_a_cut_record_and_precedes_newer_lines() {
    let log = Log::new(LogStorage::JsonFile);
    let old = log.root.path().join("logs");
    let record = |stream, text: &[u8]| [&[0xA7, stream, 0, 0, 2, 0, 0, 0], &7_i64.to_le_bytes()[..], text].concat();
    fs::create_dir(&old).unwrap();
    fs::write(old.join("000009.log"), [record(1, b"a\n"), record(1, b"c")].concat()).unwrap();
    fs::write(old.join("000010.log"), record(2, b"\xff\n")).unwrap();
    log.writer(LogLimits::default()).write(Stream::Stdout, b"new\n", 8).unwrap();

    legacy::convert(&old, &log.files).unwrap();

    let entry = |stream, at, bytes: &[u8]| LogEntry { stream, at, bytes: bytes.to_vec(), partial: false };
    let expected =
        [entry(Stream::Stdout, 7, b"a\n"), entry(Stream::Stderr, 7, b"\xff\n"), entry(Stream::Stdout, 8, b"new\n")];
    assert_eq!(entries(&mut log.reader()), expected);
    assert!(!old.exists());
}

proptest! {
    #![proptest_config(Config { cases: 48, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn a_local_log_keeps_any_output_after_any_garbage(garbage in vec(any::<u8>(), 0..300), chunks in vec(vec(any::<u8>(), 0..300), 0..8)) {
        let log = Log::new(LogStorage::Local);
        let mut writer = log.writer(LogLimits::default());
        fs::write(log.path(0), garbage).unwrap();
        for chunk in &chunks {
            writer.write(Stream::Stdout, chunk, 0).unwrap();
        }
        writer.flush(0).unwrap();

        let all = entries(&mut log.reader());
        prop_assert_eq!(entries(&mut log.tail(2)), &all[all.len().saturating_sub(2)..]);
        prop_assert_eq!(all.into_iter().flat_map(|entry| entry.bytes).collect::<Vec<_>>(), chunks.concat());
    }
}
