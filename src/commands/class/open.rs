//! `swarmlab class open`: runs a live class, which shows the teacher each student's current step and who needs help.

use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use classroom::room::code::PORT;
use serde_json::json;

use lab_cluster::host_command::Format;
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_teach::live_class::open::{self, Opened};

/// Arguments of `swarmlab class open`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Chapter ids, numbers or names (`chapter-3`, `3`), an assignment folder, or with --host, `practice` [default: the
    /// enclosing assignment folder]
    #[arg(value_name = "CHAPTER|FOLDER")]
    what: Vec<String>,
    /// Local address, port, or both to listen on [default: port 7788 on all addresses]
    #[arg(long, value_name = "ADDR:PORT", value_parser = socket_address)]
    listen: Option<SocketAddr>,
    /// Start a new class with a new code instead of resuming a recent one
    #[arg(long)]
    fresh: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t = Format::Table)]
    format: Format,
    #[command(flatten)]
    hosting: super::host::Args,
}

#[derive(Debug, thiserror::Error)]
#[error("expected a local IP address, a port, or both, such as `192.168.1.5:7788`")]
struct InvalidAddress;

fn socket_address(text: &str) -> Result<SocketAddr, InvalidAddress> {
    if let Ok(port) = text.parse::<u16>() {
        return Ok(SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port));
    }
    if let Ok(address) = text.parse::<IpAddr>() {
        return Ok(SocketAddr::new(address, PORT));
    }
    text.parse().map_err(|_| InvalidAddress)
}

/// Runs the class server until the teacher presses Ctrl-C.
pub fn run(args: &Args, content: &Content) -> Result<(), CliError> {
    if args.hosting.host {
        return super::host::run(&args.hosting, &args.what, args.listen, args.fresh, args.format, content);
    }
    open::run(open::plan(&args.what, content)?, args.listen, args.fresh, &|opened| announce(opened, args.format))
}

fn announce(opened: &Opened, format: Format) {
    let Opened { title, class, join, page, remote_page, reached, resumed } = opened;
    match format {
        Format::Json => {
            say!("{}", json!({ "format_version": 1, "class": class, "page": page, "page_elsewhere": remote_page }))
        }
        Format::Table => {
            say!("{title}: your class is open.\n");
            say!("  students run    {join}");
            say!("  your page       {page}");
            say!("  on a tablet     {remote_page}");
            say!("                  (the browser warns about the self-signed certificate; it's yours, so continue)\n");

            if *resumed {
                say!(
                    "Resumed the previous class, so students don't need to join again. Use `--fresh` to start a new one."
                );
            }
            if let [first, others @ ..] = reached.as_slice()
                && !others.is_empty()
            {
                let others = others.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(", ");
                say!("If students can't reach {first}, try this machine's other addresses: {others}.");
            }

            say!(
                "Keep the URL of your page private, because anyone who has it can see all students' progress. Press \
                 Ctrl-C to close the class."
            );
        }
    }
    let _ = std::io::stdout().flush();
}
