//! `swarmlab class open --host`: runs the students' labs on this machine, so that they need only a browser.

use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;

use lab_cluster::host_command::Format;
use lab_host::material::Material;
use lab_host::open::{self, Encryption, Opened, Options, Uri};
use lab_runner::content::Content;
use lab_runner::error::CliError;
use lab_runner::text::wrap_to_terminal;
use lab_teach::grader::Shard;

const SELF_SIGNED: &str = "The certificate is self-signed, so each browser warns once. Tell your students to expect that, and to \
                           continue. The connection is still encrypted. Browsers that a school manages may refuse; they need \
                           --certificate or --proxy.";

/// The options of `swarmlab class open` for hosting.
#[derive(Debug, clap::Args)]
#[group(id = "hosting")]
#[command(next_help_heading = "Hosting")]
pub struct Args {
    /// Run the students' labs on this machine, so that they need only a browser; needs root
    #[arg(long)]
    pub host: bool,
    /// List of the students who get a personal link [default: an assignment's roster, or else one joining code]
    #[arg(long, value_name = "FILE", requires = "host")]
    roster: Option<PathBuf>,
    /// Address that students use, such as https://labs.example.edu [default: this machine's IP address]
    #[arg(long, value_name = "URL", requires = "host", value_parser = url)]
    url: Option<Uri>,
    /// Certificate chain for --url, in PEM format [default: a self-signed one]
    #[arg(long, value_name = "FILE", requires_all = ["url", "key"])]
    certificate: Option<PathBuf>,
    /// Private key of the certificate, in PEM format
    #[arg(long, value_name = "FILE", requires = "certificate")]
    key: Option<PathBuf>,
    /// Serve plain HTTP to the HTTPS proxy at --url, on loopback unless --listen says otherwise
    #[arg(long, requires = "url", conflicts_with = "certificate")]
    proxy: bool,
    /// Number of labs that may run at once; other students wait in a queue [default: what `swarmlab doctor` estimates]
    #[arg(long, value_name = "N", requires = "host", value_parser = clap::value_parser!(u16).range(1..=500))]
    at_once: Option<u16>,
    /// Stop a lab after this time without input; it resumes when its student returns
    #[arg(long, value_name = "TIME", requires = "host", default_value = "20m", value_parser = crate::commands::duration)]
    idle: Duration,
    /// Host only this part of the roster, such as 1/2; other machines host the rest
    #[arg(long, value_name = "I/N", requires = "host")]
    shard: Option<Shard>,
    /// Sit this student's exam yourself, right now; nothing is kept
    #[arg(long, value_name = "STUDENT", requires = "host", conflicts_with_all = ["shard", "url"])]
    rehearse: Option<String>,
}

#[derive(Debug, thiserror::Error)]
#[error("expected https://NAME or https://NAME:PORT, without a path")]
struct InvalidUrl;

fn url(text: &str) -> Result<Uri, InvalidUrl> {
    let is_fit = |url: &Uri| url.scheme_str() == Some("https") && url.path() == "/" && url.query().is_none();
    text.parse().ok().filter(is_fit).ok_or(InvalidUrl)
}

/// Hosts the class on `what` until the teacher presses Ctrl-C.
pub fn run(
    args: &Args,
    what: &[String],
    listen: Option<SocketAddr>,
    fresh: bool,
    format: Format,
    content: &Content,
) -> Result<(), CliError> {
    let encryption = match args.certificate.clone().zip(args.key.clone()) {
        Some((certificate, key)) => Encryption::Own(certificate, key),
        None if args.proxy => Encryption::Proxy,
        None => Encryption::SelfSigned,
    };
    let options = Options {
        listen,
        url: args.url.clone(),
        encryption,
        labs: args.at_once.map(usize::from),
        idle: args.idle,
        shard: args.shard,
        fresh,
        is_rehearsal: args.rehearse.is_some(),
    };

    let mut material = Material::read(what, args.roster.as_deref(), content)?;
    if let Some(name) = &args.rehearse {
        material.keep_only(name)?;
    }
    options.fit(&mut material)?;
    if let Some(class) = &material.class {
        // A host that is reopened in the middle of an exam mustn't make its students wait.
        if !options.has_hosted(&material)? {
            let ids = Vec::from_iter(material.students.iter().map(|student| student.id.as_str()));
            super::prove_draws(class, &ids, content)?;
        }
        lab_teach::freeze::save(class)?;
    }
    open::run(material, &options, &|opened| announce(opened, &options, format))
}

fn announce(opened: &Opened, options: &Options, format: Format) {
    let Opened { url, page, remote_page, code, links, .. } = opened;
    match (format, links.first().filter(|_| options.is_rehearsal)) {
        (Format::Json, _) => {
            let links = Vec::from_iter(links.iter().map(|(student, link)| json!({ "id": student.id, "link": link })));
            let document = json!({
                "format_version": 1, "url": url, "code": code, "links": links, "page": page, "page_elsewhere": remote_page,
            });
            say!("{document}");
        }
        (Format::Table, Some((student, link))) => {
            say!("The exam of {} is running at:\n\n  {link}\n", student.shown());
            say!("Its debrief appears there when you finish. Press Ctrl-C to end the rehearsal.");
        }
        (Format::Table, None) => print_class(opened, options),
    }
    let _ = std::io::stdout().flush();
}

fn print_class(opened: &Opened, options: &Options) {
    say!("{}: your class is open, with room for {} at once.\n", opened.title, lab::count(opened.labs, "lab"));
    match &opened.code {
        Some(code) => say!("  students open   {}\n  and enter       {code}", opened.url),
        None => say!("  students' links {}/links", opened.page),
    }
    say!("  your page       {}", opened.page);
    say!("  on a tablet     {}\n", opened.remote_page);

    if opened.resumed {
        say!("Resumed the earlier class, with the same links and work. Use `--fresh` to start a new one.");
    }
    if matches!(options.encryption, Encryption::SelfSigned) {
        say!("{}", wrap_to_terminal(SELF_SIGNED));
    }
    say!("Keep your page's address private, because it leads to every student's lab. Press Ctrl-C to close the class.");
}
