//! `swarmlab class update`: replaces an assignment's frozen copy, and shows what changes.

use std::path::{Path, PathBuf};

use classroom::assignment::FROZEN;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::folder;
use lab_runner::released::RELEASES;
use lab_teach::freeze::{self, Adopt, Revision};

/// How many removed or added lines are shown for one part of an exercise.
const MAX_LINES: usize = 40;

/// Arguments of `swarmlab class update`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Assignment folder [default: the current folder or its nearest parent with an assignment.toml]
    folder: Option<PathBuf>,
    /// Show the changes without adopting them
    #[arg(long)]
    dry_run: bool,
    /// Take the book's exercises from this earlier release
    #[arg(long, value_name = "RELEASE", value_parser = RELEASES)]
    release: Option<String>,
    /// Adopt nothing, but grade the sheets of this edition like those of the frozen one
    #[arg(long, value_name = "EDITION")]
    accept: Vec<String>,
}

/// Runs the command.
pub fn run(args: &Args, content: &Content) -> Result<(), CliError> {
    let dir = folder::assignment(args.folder.as_deref(), &[Path::new(".")])?;
    let adopt = match &args.release {
        Some(release) => Adopt::Release(release),
        None if args.accept.is_empty() => Adopt::Book,
        None => Adopt::Nothing,
    };
    let mut revision = Revision::prepare(&dir, content, adopt)?;
    args.accept.iter().for_each(|edition| revision.class.assignment.accept_edition(edition));

    print_changes(&revision);
    if revision.replaced.is_none() && matches!(adopt, Adopt::Book) {
        say!("The exercises haven't changed.");
    }
    if args.dry_run {
        say!("Nothing was written, because of --dry-run.");
        return Ok(());
    }

    freeze::save(&revision.class)?;
    print_frozen(&revision);
    for edition in &args.accept {
        say!("The sheets of edition `{edition}` are graded with it too.");
    }
    if revision.replaced.is_some() {
        say!(
            "Run `swarmlab grade` again to see whose marks change. Students' labs change only with a new `swarmlab class handout`."
        );
    }
    Ok(())
}

/// Prints how a new edition differs from the one that it replaces.
pub fn print_changes(revision: &Revision) {
    let Some((previous, changes)) = &revision.replaced else { return };
    say!("Changes since edition `{previous}`:");
    if changes.is_empty() {
        say!(
            "\nOnly other parts of the labs have changed, such as prose, example answers, other steps or their files."
        );
    }

    for change in changes {
        say!("\n{}", change.subject);
        if change.removed.is_empty() && change.added.is_empty() {
            say!("  the same lines, reordered or repeated");
        }
        for (sign, lines) in [('-', &change.removed), ('+', &change.added)] {
            lines.iter().take(MAX_LINES).for_each(|line| say!("  {sign} {line}"));
            if lines.len() > MAX_LINES {
                say!("  {sign} and {} more lines", lines.len() - MAX_LINES);
            }
        }
    }
    say!("");
}

/// Says that an edition was saved.
pub fn print_frozen(revision: &Revision) {
    let class = &revision.class;
    say!(
        "Edition `{}` is frozen in {}. Grading uses that file; keep it, and don't hand it out.",
        class.assignment.edition,
        class.folder.join(FROZEN).display()
    );
    if revision.replaced.is_some() {
        say!("Earlier sheets stay valid; `grade` asks you if one fails an exercise that now asks something else.");
        say!("If you use an autograder, run `swarmlab class ci` again.");
    }
}
