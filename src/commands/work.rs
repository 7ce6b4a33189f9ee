//! `swarmlab work`: moves a learner's work between machines, and to and from the online book.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use lab_learner::active_lab::homework::{Recorder, record_or_warn, recording_copies};
use lab_learner::active_lab::{ActiveLab, restore};
use lab_learner::consent::Consent;
use lab_learner::own_files::{self, discarded};
use lab_learner::work::{Imported, Work};
use lab_runner::error::CliError;
use lab_runner::report::count;

/// Arguments of `swarmlab work`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Write your progress, your files in /root on the nodes, and your homework to one file
    Export {
        /// File to create
        #[arg(default_value = "swarmlab-work.json")]
        file: PathBuf,
    },
    /// Read work that was exported by swarmlab or the online book
    ///
    /// Each chapter and handout in the file replaces yours. The next `swarmlab start` of such a chapter rebuilds its
    /// cluster from the finished steps, and puts the files back.
    #[command(mut_arg("yes", |yes| yes.help("Don't ask before replacing your work in the file's chapters and handouts")))]
    Import {
        /// Exported file
        file: PathBuf,
        #[command(flatten)]
        consent: Consent,
    },
    /// Put the files of a lab that you discarded or started over into the open lab
    ///
    /// Nothing is replaced: if a name is taken, the recovered file ends in `.mine`.
    Recover {
        /// One of the copies that `swarmlab disk` lists [default: the latest of the open lab's chapter]
        copy: Option<String>,
    },
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    let result = match args.action {
        Action::Export { file } => export(&file),
        Action::Import { file, consent } => import(&file, consent),
        Action::Recover { copy } => recover(copy.as_deref()),
    };
    result.map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn export(file: &Path) -> Result<(), CliError> {
    if file.symlink_metadata().is_ok() {
        return Err(CliError::usage(format!("{} already exists; name another file, or delete it", file.display())));
    }

    record_or_warn(Recorder::collect);
    let work = Work::collect()?;
    work.write(file)?;

    for omission in &work.left_out {
        eprintln!("Left out {omission}");
    }
    let chapters = count(work.chapters.len(), "chapter");
    say!("Exported your progress in {chapters}, and {}, to {}.", count(work.files.len(), "file"), file.display());
    Ok(())
}

fn recover(name: Option<&str>) -> Result<(), CliError> {
    let _lock = restore::lock_lab()?;
    let active = ActiveLab::open(None)?;
    let mut copies = discarded::list()?.into_iter();
    let Some(copy) = copies.find(|copy| name.map_or(copy.chapter == active.disks, |name| copy.name == name)) else {
        let wanted = name.map_or(format!("of your files in {}", active.name()), |name| format!("named {name:?}"));
        return Err(CliError::usage(format!("there is no copy {wanted}; `swarmlab disk` lists the copies")));
    };

    let cluster = active.cluster()?;
    own_files::announce(&recording_copies(|| own_files::recover(&*cluster, &copy.path))?);
    say!("Recovered the files of {} to /root.", copy.name);
    Ok(())
}

fn import(file: &Path, consent: Consent) -> Result<(), CliError> {
    let Imported { chapters, handouts } = Work::read(file)?.import(consent)?;

    if chapters.is_empty() && handouts.is_empty() {
        say!("You already have everything in {}.", file.display());
    }
    if !chapters.is_empty() {
        say!("Imported {}. Run `swarmlab start CHAPTER` to continue.", chapters.join(", "));
    }
    for directory in handouts {
        say!("Imported a handout to {}.", directory.display());
    }
    Ok(())
}
