//! Generates `docs/commands.md` from the argument parser, and tests that the committed page is up to date.

use std::fmt::Write as _;

use clap::Command;

use super::parser;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/commands.md");

const INTRODUCTION: &str = "# Command reference

This page is generated from `swarmlab help`. To update it, run `RECORD=1 cargo test -p swarmlab --lib reference`.

swarmlab exits with 0 on success, 1 if a step or check failed, and 2 if the command line is wrong or the command
couldn't do its work. `swarmlab docker` is the Docker-compatible CLI and has its own `--help`.
";

fn describe(command: &mut Command, name: &str, page: &mut String) -> std::fmt::Result {
    let help = command.render_help().to_string();
    let lines: Vec<&str> = help.trim_end().lines().map(str::trim_end).collect();
    let level = if name.split(' ').count() > 2 { "###" } else { "##" };
    write!(page, "\n{level} {name}\n\n```text\n{}\n```\n", lines.join("\n"))?;
    for subcommand in command.get_subcommands_mut().filter(|child| !child.is_hide_set() && child.get_name() != "help") {
        describe(subcommand, &format!("{name} {}", subcommand.get_name()), page)?;
    }
    Ok(())
}

#[test]
fn the_command_reference_is_up_to_date() -> Result<(), Box<dyn std::error::Error>> {
    let mut command = parser().term_width(100);
    command.build();
    let mut page = INTRODUCTION.to_owned();
    describe(&mut command, "swarmlab", &mut page)?;
    if std::env::var_os("RECORD").is_some() {
        std::fs::write(PAGE, &page)?;
    }
    assert!(std::fs::read_to_string(PAGE)? == page, "{PAGE} is out of date; run this test with RECORD=1");
    Ok(())
}
