//! `swarmlab image`: manages the image cache that all of a user's labs share.

use std::fs::File;
use std::io::{IsTerminal, stdin, stdout};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};

use docker_cli::commands::image::transfer::draw;
use docker_cli::formatter::units::human_size;
use docker_cli::progress::Display;
use lab_images::{Cache, Freed, ImageReference, Login, Progress, Puller};
use lab_runner::error::CliError;

use super::remedy::with_remedy;

/// Arguments of `swarmlab image`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Download images, using the credentials of your own `docker login`
    Pull {
        /// Image names, such as nginx:1.30
        #[arg(required = true, value_parser = ImageReference::tagged)]
        images: Vec<ImageReference>,
    },
    /// List the cached images
    Ls {
        /// Output format
        #[arg(long, value_enum, default_value_t = Format::Table)]
        format: Format,
    },
    /// Remove images. Nodes that already have one keep it
    Rm {
        /// Image names
        #[arg(required = true, value_parser = ImageReference::tagged)]
        images: Vec<ImageReference>,
    },
    /// Add images from archives, or from your own Docker or Podman
    Load {
        /// Take the images from this program instead of from files
        #[arg(long, value_name = "PROGRAM", value_parser = ["docker", "podman"])]
        from: Option<String>,
        /// Archives from `swarmlab image save` or `docker save`, or - for standard input. With --from, image names
        #[arg(required = true, value_name = "FILE|IMAGE")]
        sources: Vec<PathBuf>,
    },
    /// Write images to one archive, for a machine without internet access
    Save {
        /// The archive to write [default: standard output]
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
        /// Image names
        #[arg(required = true, value_parser = ImageReference::tagged)]
        images: Vec<ImageReference>,
    },
    /// Remove the untagged images that no lab uses
    Prune {
        /// Remove tagged and loaded images too
        #[arg(short, long)]
        all: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Table,
    Json,
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(args.action).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn execute(action: Action) -> Result<(), CliError> {
    let cache = Cache::open().map_err(CliError::other)?;
    match action {
        Action::Pull { images } => {
            let puller = Puller::for_user(cache);
            images.iter().try_for_each(|image| pull(&puller, image))
        }
        Action::Ls { format } => list(&cache, format),
        Action::Rm { images } => cache.remove(&images).map(report).map_err(CliError::other),
        Action::Load { from: Some(program), sources } => load_from(&cache, &program, &sources),
        Action::Load { from: None, sources } => sources.iter().try_for_each(|path| load(&cache, path)),
        Action::Save { output, images } => save(&cache, &images, output.as_deref()),
        Action::Prune { all } => cache.prune(all).map(report).map_err(CliError::other),
    }
}

fn pull(puller: &Puller, image: &ImageReference) -> Result<(), CliError> {
    let stored = docker_cli::native::stored_login(image);
    let header = stored.inspect_err(|why| eprintln!("Pulling without credentials: {why}")).unwrap_or_default();

    let (send, mut lines) = tokio::sync::mpsc::channel(64);
    let work = async move { puller.pull(image, Login::from_header(&header).as_ref(), &Progress::to(send)).await };
    let show = async {
        // At this width, the display shows byte counts without bars.
        let mut display = Display::new(stdout().is_terminal().then_some(80));
        while let Some(line) = lines.recv().await {
            print!("{}", draw(&mut display, &line));
            let _ = std::io::Write::flush(&mut stdout());
        }
    };

    let (pulled, ()) = lab_images::block_on(async { tokio::join!(work, show) }).map_err(CliError::other)?;
    let digest = pulled.map_err(|failure| CliError::other(failure.error))?.description.manifest.digest;
    println!("Cached {}", ImageReference { digest: Some(digest), ..image.clone() }.familiar());
    Ok(())
}

fn size(bytes: u64) -> String {
    human_size(bytes as f64, 3)
}

fn list(cache: &Cache, format: Format) -> Result<(), CliError> {
    let images = cache.list().map_err(CliError::other)?;
    let (used, limit) = cache.usage().map_err(CliError::other)?;
    if format == Format::Json {
        println!("{:#}", serde_json::json!({ "format_version": 1, "images": images, "size": used, "max_size": limit }));
        return Ok(());
    }
    if images.is_empty() {
        println!("No images are cached. Pull one in a lab, or with `swarmlab image pull NAME`.");
        return Ok(());
    }

    let mut rows = vec![["IMAGE".to_owned(), "SIZE".to_owned(), "DIGEST".to_owned()]];
    for image in images {
        let tags = if image.tags.is_empty() { vec!["<none>".to_owned()] } else { image.tags };
        for tag in tags {
            rows.push([format!("{}:{tag}", image.repository), size(image.size), image.digest.clone()]);
        }
    }
    rows[1..].sort();

    let width = rows.iter().map(|[name, ..]| name.len()).max().unwrap_or_default();
    for [name, size, digest] in rows {
        println!("{name:<width$}  {size:>7}  {digest}");
    }
    println!("\nThe cache holds {} of at most {}.", size(used), size(limit));
    Ok(())
}

fn report(freed: Freed) {
    println!("Freed {}.", size(freed.deleted));
    if freed.in_use > 0 {
        println!("Labs still use another {}. Run `swarmlab image prune` once they are gone.", size(freed.in_use));
    }
}

fn load(cache: &Cache, path: &Path) -> Result<(), CliError> {
    let context = format!("cannot load {}", path.display());
    let archive = if path != Path::new("-") {
        File::open(path).map_err(|error| CliError::caused_by(&context, error))?.into()
    } else if stdin().is_terminal() {
        return Err(CliError::usage(format!("{context}: standard input is a terminal, not an archive")));
    } else {
        Stdio::inherit()
    };
    cache.load(archive).map(print_loaded).map_err(|error| CliError::caused_by(context, error))
}

fn load_from(cache: &Cache, program: &str, images: &[PathBuf]) -> Result<(), CliError> {
    for image in images {
        let context = format!("cannot load {} from {program}", image.display());

        // One at a time, because `podman save` takes further arguments as more tags for the first image.
        let child = Command::new(program).args(["save", "--"]).arg(image).stdout(Stdio::piped()).spawn();
        let mut child = child.map_err(|error| CliError::caused_by(&context, with_remedy(error, "is it installed?")))?;
        let loaded = cache.load(child.stdout.take().map_or_else(Stdio::null, Stdio::from));
        let status = child.wait().map_err(|error| CliError::caused_by(&context, error))?;

        match loaded {
            Ok(names) => print_loaded(names),
            // The program has printed its own error, which is the cause of an empty archive.
            Err(_) if status.code().is_some_and(|code| code != 0) => {
                return Err(CliError::caused_by(context, format!("`{program} save` failed")));
            }
            Err(error) => return Err(CliError::caused_by(context, error)),
        }
    }
    Ok(())
}

fn print_loaded(names: Vec<ImageReference>) {
    names.iter().for_each(|name| println!("Loaded {}", name.familiar()));
}

#[allow(clippy::disallowed_methods, reason = "the user named this one file")]
fn save(cache: &Cache, images: &[ImageReference], output: Option<&Path>) -> Result<(), CliError> {
    let Some(path) = output else {
        if stdout().is_terminal() {
            return Err(CliError::usage("refusing to write an archive to a terminal: add `-o FILE`"));
        }
        return cache.save(images, Stdio::inherit()).map_err(CliError::other);
    };

    let failed = |error: std::io::Error| CliError::caused_by(format!("cannot write {}", path.display()), error);

    // An existing file is replaced only by a complete archive.
    let partial = atomic_file::AtomicFile::create(path, atomic_file::ORDINARY).map_err(failed)?;
    let out = partial.as_file().try_clone().map_err(failed)?;
    cache.save(images, out.into()).map_err(std::io::Error::other).map_err(failed)?;
    partial.commit().map_err(failed)?;

    let bytes = path.metadata().map_or(0, |metadata| metadata.len());

    println!("Wrote {} ({}). Others can add it with `swarmlab image load`.", path.display(), size(bytes));
    Ok(())
}
