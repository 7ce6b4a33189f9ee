//! Tests that every command line that worked in an earlier release is still accepted, because scripts and course
//! material depend on those command lines.

use clap::Parser;
use clap::error::ErrorKind;

use super::Cli;

const RELEASE_0_1_0: &str = include_str!("../../tests/fixtures/release-0.1.0/command-lines.txt");

fn lines() -> impl Iterator<Item = &'static str> {
    RELEASE_0_1_0.lines().filter(|line| line.starts_with("swarmlab "))
}

#[test]
fn every_released_command_line_is_accepted() {
    assert!(lines().count() > 250);
    let rejected = lines().filter_map(|line| {
        let error = Cli::try_parse_from(line.split(' ')).err()?;
        let prints_a_page = matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion);
        (!prints_a_page).then(|| format!("{line}: {error}"))
    });
    assert_eq!(rejected.collect::<Vec<_>>(), [] as [String; 0]);
}

/// Engine names need their own test, because the argument parser accepts any value for `--engine`.
#[test]
fn every_released_engine_is_known() {
    let engines: Vec<&str> = lines().filter_map(|line| line.split_once("--engine ")?.1.split(' ').next()).collect();
    assert!(engines.contains(&"remote"));
    for engine in engines {
        assert!(lab_cluster::engine::by_name(engine).is_ok(), "{engine}");
    }
}
