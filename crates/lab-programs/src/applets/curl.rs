//! `curl URL ...`: HTTP/1.1 with one connection per URL, using curl's messages and exit codes.
//!
//! Not supported: TLS, following redirects, uploading files, proxies and the progress meter. Unlike curl's, the messages
//! contain no timings, so the same outcome always prints the same text.

#[cfg(test)]
mod tests;
mod url;

use std::fs::File;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use super::{Argument, Arguments, reason};
use crate::deadline::{Deadline, TimedReader};
use crate::http::{self, Head, Url};
use crate::installed::explain;
use crate::resolve::{Kind, Resolver};

const USAGE: &str = "usage: curl [-sSfiI46] [-m SECONDS] [--connect-timeout SECONDS] [--unix-socket PATH] \
                     [--rate N/UNIT] [-H HEADER] [-X METHOD] [-d DATA] [-o FILE] [-w FORMAT] URL...";
/// The values of `-X`.
const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

#[derive(Debug, Clone, Default)]
struct Options {
    silent: bool,
    show_error: bool,
    fail: bool,
    include: bool,
    head: bool,
    only: Option<Kind>,
    max_time: Option<Duration>,
    connect_timeout: Option<Duration>,
    /// The least time from the start of one transfer to the start of the next.
    period: Duration,
    unix_socket: Option<String>,
    method: Option<String>,
    /// The fields of a form, already encoded.
    data: Vec<String>,
    headers: Vec<String>,
    outputs: Vec<String>,
    write_out: String,
    urls: Vec<String>,
}

impl Options {
    fn method(&self) -> &str {
        match &self.method {
            Some(method) => method,
            None if self.head => "HEAD",
            None if self.data.is_empty() => "GET",
            None => "POST",
        }
    }

    /// Formats the request, with its body.
    fn request(&self, url: &Url) -> String {
        let body = self.data.join("&");
        let mut headers = self.headers.clone();
        if !self.data.is_empty() {
            let length = body.len().to_string();
            let defaults = [("Content-Length", length.as_str()), ("Content-Type", "application/x-www-form-urlencoded")];
            let missing = defaults.iter().filter(|(name, _)| !http::has_header(&self.headers, name));
            headers.extend(missing.map(|(name, value)| format!("{name}: {value}")));
        }
        http::request(self.method(), url, &headers) + &body
    }
}

/// An invalid or unsupported command line.
#[derive(Debug, thiserror::Error)]
enum UsageError {
    #[error("option {0}: requires parameter")]
    MissingValue(String),
    #[error("option {0}: expected a proper numerical parameter")]
    NotANumber(String),
    #[error("option {0}: is not supported by the lab's curl")]
    UnknownOption(String),
    #[error("a header must not contain line breaks")]
    LineBreakInHeader,
    #[error("(2) no URL specified")]
    NoUrl,
}

/// A failed transfer. The messages are curl's.
#[derive(Debug, thiserror::Error)]
enum CurlError {
    #[error("Protocol \"{0}\" not supported")]
    UnsupportedProtocol(String),
    #[error("URL rejected: {0}")]
    MalformedUrl(&'static str),
    #[error("Could not resolve host: {0}")]
    UnknownHost(String),
    #[error("Failed to connect to {server}: {}", reason(.source))]
    Connect { server: String, source: io::Error },
    #[error("Connection timed out")]
    ConnectTimeout,
    #[error("Operation timed out")]
    Timeout,
    #[error("Send failure: {}", reason(.0))]
    Send(#[source] io::Error),
    #[error("Recv failure: {}", reason(.0))]
    Receive(#[source] io::Error),
    #[error("Empty reply from server")]
    EmptyReply,
    #[error(transparent)]
    InvalidReply(io::Error),
    #[error("The requested URL returned error: {0}")]
    HttpStatus(u16),
    #[error("transfer closed with {0} bytes remaining to read")]
    Truncated(u64),
    #[error("chunk hex-length char not a hex digit")]
    InvalidChunk,
    #[error("Failure writing output to destination")]
    Output(#[source] io::Error),
}

impl CurlError {
    fn exit_code(&self) -> u8 {
        match self {
            Self::UnsupportedProtocol(_) | Self::InvalidReply(_) => 1,
            Self::MalformedUrl(_) => 3,
            Self::UnknownHost(_) => 6,
            Self::Connect { .. } => 7,
            Self::Truncated(_) => 18,
            Self::HttpStatus(_) => 22,
            Self::Output(_) => 23,
            Self::ConnectTimeout | Self::Timeout => 28,
            Self::EmptyReply => 52,
            Self::Send(_) => 55,
            Self::Receive(_) | Self::InvalidChunk => 56,
        }
    }
}

impl From<http::BodyError> for CurlError {
    fn from(error: http::BodyError) -> Self {
        match error {
            http::BodyError::Short(left) => Self::Truncated(left),
            http::BodyError::Damaged => Self::InvalidChunk,
            http::BodyError::Read(error) => Self::Receive(error),
            http::BodyError::Write(error) => Self::Output(error),
        }
    }
}

/// The details of a transfer that `-w` can print.
#[derive(Debug, Default)]
struct Transfer {
    code: u16,
    remote: Option<SocketAddr>,
    size: u64,
    /// The status line and the headers.
    head: String,
}

pub(super) fn supports(args: &[String]) -> bool {
    read(args.to_vec()).is_ok_and(|options| is_supported(&options))
}

pub(super) fn main(args: Vec<String>) -> ExitCode {
    let options = match read(args) {
        Ok(options) => options,
        Err(what) => {
            explain("curl", &format!("curl: {what}\n{USAGE}"));
            return ExitCode::from(2);
        }
    };

    // The last transfer decides the exit code.
    let mut exit = 0;
    let mut next_start = Instant::now();
    let mut outputs = options.outputs.iter().map(String::as_str);
    for url in &options.urls {
        std::thread::sleep(next_start.saturating_duration_since(Instant::now()));
        next_start = Instant::now() + options.period;

        let (transfer, result) = run(&options, url, outputs.next());
        if let Err(error) = &result {
            exit = error.exit_code();
            if !options.silent || options.show_error {
                eprintln!("curl: ({exit}) {error}");
            }
        } else {
            exit = 0;
        }

        print!("{}", expand_write_out(&options.write_out, &transfer));
        // Flush so that later output, including errors on stderr, appears after this.
        let _ = io::stdout().flush();
    }
    ExitCode::from(exit)
}

/// Returns whether this program understands all the URLs and `-w` variables.
fn is_supported(options: &Options) -> bool {
    let mut variables = options.write_out.split("%{").skip(1).filter_map(|rest| rest.split_once('}'));
    variables.all(|(name, _)| variable(name, &Transfer::default()).is_some())
        && options.urls.iter().all(|text| url::parse(text).is_ok())
}

fn read(args: Vec<String>) -> Result<Options, UsageError> {
    let mut options = Options::default();
    let mut args = Arguments::new(args);
    while let Some(arg) = args.next() {
        let name = match arg {
            Argument::Option(name) => name,
            Argument::Operand(url) => {
                options.urls.push(url);
                continue;
            }
        };

        let value = |args: &mut Arguments| args.value().ok_or_else(|| UsageError::MissingValue(name.clone()));
        match name.as_str() {
            "-s" | "--silent" => options.silent = true,
            "-S" | "--show-error" => options.show_error = true,
            "-f" | "--fail" => options.fail = true,
            "-i" | "--include" | "--show-headers" => options.include = true,
            "-I" | "--head" => options.head = true,
            "-4" | "--ipv4" => options.only = Some(Kind::A),
            "-6" | "--ipv6" => options.only = Some(Kind::Aaaa),
            "-m" | "--max-time" => options.max_time = time_limit(&name, &mut args)?,
            "--connect-timeout" => options.connect_timeout = time_limit(&name, &mut args)?,
            "--rate" => options.period = period(&value(&mut args)?).ok_or(UsageError::NotANumber(name))?,
            "--unix-socket" => options.unix_socket = Some(value(&mut args)?),
            "-H" | "--header" => options.headers.push(value(&mut args)?),
            "-X" | "--request" => options.method = Some(value(&mut args)?),
            "-d" | "--data" => options.data.push(value(&mut args)?),
            "-o" | "--output" => options.outputs.push(value(&mut args)?),
            "-w" | "--write-out" => options.write_out = value(&mut args)?,
            "--url" => options.urls.push(value(&mut args)?),
            _ => return Err(UsageError::UnknownOption(name)),
        }
    }

    if let Some(method) = options.method.as_ref().filter(|method| !METHODS.contains(&method.as_str())) {
        return Err(UsageError::UnknownOption(format!("-X {method}")));
    }
    if options.data.iter().any(|field| field.starts_with('@')) {
        return Err(UsageError::UnknownOption("-d @FILE".into()));
    }
    if options.head && (options.method.is_some() || !options.data.is_empty()) {
        return Err(UsageError::UnknownOption("-I with -X or -d".into()));
    }
    if options.headers.iter().any(|line| line.contains(['\r', '\n'])) {
        return Err(UsageError::LineBreakInHeader);
    }
    if options.urls.is_empty() {
        return Err(UsageError::NoUrl);
    }
    Ok(options)
}

/// Parses the value of the option `name` as seconds. In curl, zero means no limit.
fn time_limit(name: &str, args: &mut Arguments) -> Result<Option<Duration>, UsageError> {
    let limit = args.seconds().ok_or_else(|| UsageError::NotANumber(name.to_owned()))?;
    Ok(if limit.is_zero() { None } else { Some(limit) })
}

/// Converts a rate such as `10/s` to the time between two transfers. As in curl, the default unit is an hour.
fn period(rate: &str) -> Option<Duration> {
    let (count, unit) = rate.split_once('/').unwrap_or((rate, "h"));
    let (_, seconds) = [("s", 1), ("m", 60), ("h", 3600), ("d", 86_400)].into_iter().find(|(name, _)| *name == unit)?;
    Duration::from_secs(seconds).checked_div(count.parse().ok()?)
}

/// Runs one transfer and abandons it after `--max-time`. Output written before the timeout is kept. As in curl, the
/// limit doesn't interrupt a write to the output.
fn run(options: &Options, url: &str, output: Option<&str>) -> (Transfer, Result<(), CurlError>) {
    let deadline = Deadline::after(options.max_time);
    let mut transfer = Transfer::default();
    match transmit(options, url, output, deadline, &mut transfer) {
        Err(_) if deadline.has_passed() => (Transfer::default(), Err(CurlError::Timeout)),
        result => (transfer, result),
    }
}

/// Requests `url`, and writes the response to the file `output` or to stdout.
fn transmit(
    options: &Options,
    url: &str,
    output: Option<&str>,
    deadline: Deadline,
    transfer: &mut Transfer,
) -> Result<(), CurlError> {
    let url = url::parse(url)?;
    let stream = connect(options, &url, deadline, transfer)?;
    let method = options.method();
    let request = options.request(&url);
    deadline.send_all(&stream, request.as_bytes()).map_err(CurlError::Send)?;

    let mut reader = io::BufReader::new(TimedReader(&stream, deadline));
    let Head { code, text, body } = http::read_head(&mut reader, method).map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => CurlError::EmptyReply,
        io::ErrorKind::InvalidData => CurlError::InvalidReply(error),
        _ => CurlError::Receive(error),
    })?;
    transfer.code = code;
    transfer.head = String::from_utf8_lossy(&text).into_owned();
    if options.fail && code >= 400 {
        return Err(CurlError::HttpStatus(code));
    }

    let mut sink: Box<dyn Write> = match output {
        None | Some("-") => Box::new(io::stdout()),
        Some(path) => Box::new(File::create(path).map_err(CurlError::Output)?),
    };
    if options.include || options.head {
        sink.write_all(&text).map_err(CurlError::Output)?;
    }
    let copied = http::copy(&mut reader, body, |bytes| {
        transfer.size += bytes.len() as u64;
        sink.write_all(bytes)
    });

    // Flush even if the transfer failed, so that the data received before the failure is shown.
    let flushed = sink.flush();
    copied?;
    flushed.map_err(CurlError::Output)
}

/// Connects to the Unix socket if one was given. Otherwise, tries the host's addresses in the order that the DNS server
/// returned them.
fn connect(options: &Options, url: &Url, deadline: Deadline, transfer: &mut Transfer) -> Result<File, CurlError> {
    if let Some(path) = &options.unix_socket {
        return match deadline.connect_unix(path) {
            Ok(stream) => Ok(OwnedFd::from(stream).into()),
            Err(error) if error.kind() == io::ErrorKind::TimedOut => Err(CurlError::Timeout),
            Err(source) => Err(CurlError::Connect { server: path.clone(), source }),
        };
    }

    let mut last_error = None;
    for ip in Resolver::new().until(deadline).addresses(&url.host, options.only) {
        let address = SocketAddr::new(ip, url.port);
        let connected = match options.connect_timeout.into_iter().chain(deadline.left()).min() {
            Some(limit) => TcpStream::connect_timeout(&address, limit),
            None => TcpStream::connect(address),
        };
        match connected {
            Ok(stream) => {
                transfer.remote = Some(address);
                return Ok(OwnedFd::from(stream).into());
            }
            Err(error) => last_error = Some(error),
        }
    }

    match last_error {
        None => Err(CurlError::UnknownHost(url.host.clone())),
        Some(error) if error.kind() == io::ErrorKind::TimedOut => Err(CurlError::ConnectTimeout),
        Some(source) => Err(CurlError::Connect { server: format!("{} port {}", url.host, url.port), source }),
    }
}

/// Expands a `-w` format. Supports `%{http_code}`, `%{remote_ip}`, `%{remote_port}`, `%{size_download}`, `%header{NAME}`,
/// `%%`, `\n`, `\r` and `\t`.
fn expand_write_out(format: &str, transfer: &Transfer) -> String {
    let mut text = String::new();
    let mut rest = format;
    while let Some(at) = rest.find(['%', '\\']) {
        text.push_str(&rest[..at]);
        rest = &rest[at..];

        let escapes = [("%%", "%"), ("\\n", "\n"), ("\\r", "\r"), ("\\t", "\t")];
        if let Some((escape, meaning)) = escapes.iter().find(|(escape, _)| rest.starts_with(escape)) {
            text.push_str(meaning);
            rest = &rest[escape.len()..];
        } else if let Some((wanted, after)) = rest.strip_prefix("%header{").and_then(|rest| rest.split_once('}')) {
            let mut headers = transfer.head.lines().filter_map(|line| line.split_once(':'));
            text.extend(headers.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value.trim()));
            rest = after;
        } else if let Some((name, after)) = rest.strip_prefix("%{").and_then(|rest| rest.split_once('}')) {
            match variable(name, transfer) {
                Some(value) => text.push_str(&value),
                None => eprintln!("curl: unknown --write-out variable: '{name}'"),
            }
            rest = after;
        } else {
            // This `%` or `\` has no special meaning.
            text.push_str(&rest[..1]);
            rest = &rest[1..];
        }
    }
    text + rest
}

fn variable(name: &str, transfer: &Transfer) -> Option<String> {
    Some(match name {
        "http_code" | "response_code" => format!("{:03}", transfer.code),
        "remote_ip" => transfer.remote.map(|one| one.ip().to_string()).unwrap_or_default(),
        "remote_port" => transfer.remote.map_or(0, |one| one.port()).to_string(),
        "size_download" => transfer.size.to_string(),
        _ => return None,
    })
}
