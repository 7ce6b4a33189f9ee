//! `swarmlab serve`: serves the book to a browser, with labs that run from the page.

use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::process::ExitCode;

use crate::commands::args::LabsDir;
use lab_learner::access_key::{self, Access};
use lab_learner::progress_file::ProgressFile;
use lab_runner::book::BookBuilder;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::listener::ShutdownSignal;
use lab_web::{AllowedHosts, Files, Source};

/// Arguments of `swarmlab serve`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Chapter to open, by id, number or name (`chapter-3`, `3`) [default: the book's first page, or in a handout's
    /// folder, its assignment]
    chapter: Option<String>,
    /// Local port to listen on [default: 7789, or the next free port]
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Address to listen on; in a container, use 0.0.0.0
    #[arg(long, value_name = "ADDR", default_value_t = Ipv4Addr::LOCALHOST.into())]
    listen: IpAddr,
    /// Also accept this host name, such as that of an HTTPS proxy in front of the server (can be repeated)
    #[arg(long, value_name = "NAME", value_parser = host_name)]
    allow_host: Vec<String>,
    /// Serve over this serial line, to the page in which this machine is emulated
    #[arg(long, value_name = "DEVICE", hide = true, conflicts_with = "port")]
    line: Option<PathBuf>,
    #[command(flatten)]
    labs: LabsDir,
}

#[derive(Debug, thiserror::Error)]
#[error("expected a name without a scheme, port or path, such as lab.example.org")]
struct InvalidHostName;

fn host_name(text: &str) -> Result<String, InvalidHostName> {
    let is_name = !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    if is_name { Ok(text.to_owned()) } else { Err(InvalidHostName) }
}

/// Runs the command.
pub fn run(args: Args) -> ExitCode {
    execute(&args).map_or_else(CliError::report, |()| ExitCode::SUCCESS)
}

fn execute(args: &Args) -> Result<(), CliError> {
    let (content, handout) = match Content::find(args.labs.path())? {
        Content::Assignment(folder) => (Content::Embedded, Some(folder)),
        book => (book, None),
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(CliError::io("cannot start the server"))?;

    // The online book's machine serves only over its serial line.
    if let Some(line) = &args.line {
        let served = runtime.block_on(lab_web::serve_line(line, Source { content, named: None, handout }));
        return served.map_err(CliError::io("cannot serve the book over the serial device given with --line"));
    }
    if crate::IN_PAGE {
        return Err(super::not_in_page());
    }

    lab_web::check_libraries()
        .map_err(|missing| CliError::usage(format!("{missing}. Until then, `swarmlab learn` has the same labs")))?;
    let page = match &args.chapter {
        Some(chapter) => format!("{}.html", content.lab(chapter)?.1.id),
        None if handout.is_some() => "?homework".to_owned(),
        None => String::new(),
    };

    let named = args.labs.path().filter(|_| handout.is_none()).map(ToOwned::to_owned);
    let source = Source { content, named, handout };
    super::repair::warn_early();
    let files = build_pages(&source)?;
    runtime.block_on(serve(args, source, files, &page))?;

    print_farewell();
    Ok(())
}

fn build_pages(source: &Source) -> Result<Files, CliError> {
    let mut book = BookBuilder::load(&source.content, source.named.is_none())?;
    Files::read(&book.preview()?).map_err(CliError::io("cannot read the built book"))
}

/// Prints the address of `page`, and serves the book until Ctrl-C is pressed.
async fn serve(args: &Args, source: Source, files: Files, page: &str) -> Result<(), CliError> {
    let key = access_key::load_or_create(Access::Shell)?;
    let place = args.port.map_or_else(|| args.listen.to_string(), |port| format!("{}, port {port}", args.listen));
    let bind_error = |error| CliError::caused_by(format!("cannot listen for connections on {place}"), error);
    let listener = lab_web::listen(args.listen, args.port).map_err(bind_error)?;
    let port = listener.local_addr().map_err(bind_error)?.port();
    print_addresses(args, &source, port, &format!("{key}/{page}"));

    let is_public = args.listen != Ipv4Addr::LOCALHOST;
    let hosts = AllowedHosts { is_public, names: args.allow_host.clone() };
    let mut shutdown = ShutdownSignal::new().map_err(CliError::io("cannot install signal handlers"))?;
    tokio::select! {
        () = lab_web::serve(listener, hosts, files, source, key) => {}
        () = shutdown.recv() => {}
    }
    Ok(())
}

fn print_addresses(args: &Args, source: &Source, port: u16, path: &str) {
    let host = if args.listen.is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { args.listen };
    let served = if source.handout.is_some() { "Your assignment and the book" } else { "The book and its labs" };
    say!("{served} are available at:\n\n  http://{}/{path}", SocketAddr::new(host, port));
    for name in &args.allow_host {
        say!("  https://{name}/{path}  (through your proxy)");
    }
    say!("");

    let permission = if source.named.is_none() { "open a shell on this machine" } else { "use your labs" };
    say!("Anyone who has this address can {permission}, so keep it private. Press Ctrl-C to stop the server.");
    let _ = std::io::stdout().flush();
}

fn print_farewell() {
    if let Ok(progress_file) = ProgressFile::load()
        && let Ok(open) = progress_file.open()
    {
        let lab = lab_learner::progress_file::lab_in_words(&open.chapter);
        eprintln!("\nThe server has stopped, but {lab} is still running. Run `swarmlab stop` to shut it down.");
    } else {
        eprintln!("\nThe server has stopped.");
    }
}
