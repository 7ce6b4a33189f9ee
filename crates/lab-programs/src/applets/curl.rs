//! `curl URL ...`: HTTP/1.1 GET and HEAD with one connection per URL, using curl's messages and exit codes.
//!
//! Not supported: TLS, following redirects, request bodies, proxies and the progress meter. Unlike curl's, the messages
//! contain no timings, so the same outcome always prints the same text.

#[cfg(test)]
mod tests;
mod url;

use std::fs::File;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::ExitCode;
use std::sync::mpsc;
use std::time::Duration;

use super::{Argument, Arguments, reason};
use crate::http::{self, Head, Url};
use crate::installed::{exec_installed, exec_or_explain};
use crate::resolve::{Kind, Resolver};

const USAGE: &str = "usage: curl [-sSfiI46] [-m SECONDS] [--connect-timeout SECONDS] [--unix-socket PATH] \
                     [-H HEADER] [-o FILE] [-w FORMAT] URL...";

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
    unix_socket: Option<String>,
    headers: Vec<String>,
    outputs: Vec<String>,
    write_out: String,
    urls: Vec<String>,
}

/// A failed transfer, with curl's exit code and message.
#[derive(Debug, PartialEq, Eq)]
struct CurlError(u8, String);

/// The details of a transfer that `-w` can print.
#[derive(Debug, Default)]
struct Transfer {
    code: u16,
    remote: Option<SocketAddr>,
    size: u64,
}

pub(super) fn main(args: Vec<String>) -> ExitCode {
    let options = match read(args.clone()) {
        Ok(options) => options,
        Err(what) => {
            exec_or_explain("curl", &args, &format!("curl: {what}\n{USAGE}"));
            return ExitCode::from(2);
        }
    };
    if !is_supported(&options) {
        exec_installed("curl", &args);
    }

    let mut exit = 0;
    for (at, url) in options.urls.iter().enumerate() {
        let (transfer, result) = run(&options, url, options.outputs.get(at).cloned());
        if let Err(CurlError(code, message)) = &result {
            exit = *code;
            if !options.silent || options.show_error {
                eprintln!("curl: ({code}) {message}");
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

fn read(args: Vec<String>) -> Result<Options, String> {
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
        let value = |args: &mut Arguments| args.value().ok_or_else(|| format!("option {name}: requires parameter"));
        let seconds = |args: &mut Arguments| {
            let parsed = args.seconds().ok_or_else(|| format!("option {name}: expected a proper numerical parameter"));
            // In curl, zero means no limit.
            parsed.map(|time| Some(time).filter(|time| !time.is_zero()))
        };
        match name.as_str() {
            "-s" | "--silent" => options.silent = true,
            "-S" | "--show-error" => options.show_error = true,
            "-f" | "--fail" => options.fail = true,
            "-i" | "--include" | "--show-headers" => options.include = true,
            "-I" | "--head" => options.head = true,
            "-4" | "--ipv4" => options.only = Some(Kind::A),
            "-6" | "--ipv6" => options.only = Some(Kind::Aaaa),
            "-m" | "--max-time" => options.max_time = seconds(&mut args)?,
            "--connect-timeout" => options.connect_timeout = seconds(&mut args)?,
            "--unix-socket" => options.unix_socket = Some(value(&mut args)?),
            "-H" | "--header" => options.headers.push(value(&mut args)?),
            "-o" | "--output" => options.outputs.push(value(&mut args)?),
            "-w" | "--write-out" => options.write_out = value(&mut args)?,
            "--url" => {
                let url = value(&mut args)?;
                options.urls.push(url);
            }
            other => return Err(format!("option {other}: is not supported by the lab's curl")),
        }
    }
    if options.headers.iter().any(|line| line.contains(['\r', '\n'])) {
        return Err("a header must not contain line breaks".into());
    }
    match options.urls.is_empty() {
        true => Err("(2) no URL specified".into()),
        false => Ok(options),
    }
}

/// Runs one transfer and abandons it after `--max-time`. Output written before the timeout is kept.
fn run(options: &Options, url: &str, output: Option<String>) -> (Transfer, Result<(), CurlError>) {
    let (done, result) = mpsc::channel();
    let (thread_options, url) = (options.clone(), url.to_owned());
    let work = move || {
        let mut transfer = Transfer::default();
        let result = transmit(&thread_options, &url, output.as_deref(), &mut transfer);
        let _ = done.send((transfer, result));
    };
    std::thread::spawn(work);
    let timed_out = || (Transfer::default(), Err(CurlError(28, "Operation timed out".into())));
    match options.max_time {
        Some(limit) => result.recv_timeout(limit).unwrap_or_else(|_| timed_out()),
        None => result.recv().unwrap_or_else(|_| timed_out()),
    }
}

fn transmit(options: &Options, url: &str, output: Option<&str>, transfer: &mut Transfer) -> Result<(), CurlError> {
    let url = url::parse(url)?;
    let stream = connect(options, &url, transfer)?;
    let lost = |error: io::Error| CurlError(56, format!("Recv failure: {}", reason(&error)));
    let method = if options.head { "HEAD" } else { "GET" };
    let request = http::request(method, &url, &options.headers);
    (&stream).write_all(request.as_bytes()).map_err(|e| CurlError(55, format!("Send failure: {}", reason(&e))))?;
    let mut reader = io::BufReader::new(&stream);
    let Head { code, text, body } = http::read_head(&mut reader, method).map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => CurlError(52, "Empty reply from server".into()),
        io::ErrorKind::InvalidData => CurlError(1, error.to_string()),
        _ => lost(error),
    })?;
    transfer.code = code;
    if options.fail && code >= 400 {
        return Err(CurlError(22, format!("The requested URL returned error: {code}")));
    }
    let unwritten = |_| CurlError(23, "Failure writing output to destination".into());
    let mut sink: Box<dyn Write> = match output {
        // Don't hold the stdout lock during the transfer. If the transfer times out, the main thread must still be able
        // to print.
        None | Some("-") => Box::new(io::stdout()),
        Some(path) => Box::new(File::create(path).map_err(unwritten)?),
    };
    if options.include || options.head {
        sink.write_all(&text).map_err(unwritten)?;
    }
    let copied = http::copy(&mut reader, body, |bytes| {
        transfer.size += bytes.len() as u64;
        sink.write_all(bytes)
    });
    // Flush even if the transfer failed, so that the data received before the failure is shown.
    let flushed = sink.flush();
    copied.map_err(|error| match error {
        http::BodyError::Short(left) => CurlError(18, format!("transfer closed with {left} bytes remaining to read")),
        http::BodyError::Damaged => CurlError(56, "chunk hex-length char not a hex digit".into()),
        http::BodyError::Read(error) => lost(error),
        http::BodyError::Write => CurlError(23, "Failure writing output to destination".into()),
    })?;
    flushed.map_err(unwritten)
}

/// Connects to the Unix socket if one was given. Otherwise, tries the host's addresses in the order that the DNS server
/// returned them.
fn connect(options: &Options, url: &Url, transfer: &mut Transfer) -> Result<File, CurlError> {
    if let Some(path) = &options.unix_socket {
        return match UnixStream::connect(path) {
            Ok(stream) => Ok(OwnedFd::from(stream).into()),
            Err(error) => Err(CurlError(7, format!("Failed to connect to {path}: {}", reason(&error)))),
        };
    }
    let addresses = Resolver::new().addresses(&url.host, options.only);
    if addresses.is_empty() {
        return Err(CurlError(6, format!("Could not resolve host: {}", url.host)));
    }
    let mut last = None;
    for ip in addresses {
        let address = SocketAddr::new(ip, url.port);
        let connected = match options.connect_timeout {
            Some(limit) => TcpStream::connect_timeout(&address, limit),
            None => TcpStream::connect(address),
        };
        match connected {
            Ok(stream) => {
                transfer.remote = Some(address);
                return Ok(OwnedFd::from(stream).into());
            }
            Err(error) => last = Some(error),
        }
    }
    match last {
        Some(error) if error.kind() == io::ErrorKind::TimedOut => Err(CurlError(28, "Connection timed out".into())),
        error => {
            let why = error.as_ref().map(reason).unwrap_or_default();
            Err(CurlError(7, format!("Failed to connect to {} port {}: {why}", url.host, url.port)))
        }
    }
}

/// Expands a `-w` format. Supports `%{http_code}`, `%{remote_ip}`, `%{remote_port}`, `%{size_download}`, `%%`, `\n`,
/// `\r` and `\t`.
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
        } else if let Some((name, after)) = rest.strip_prefix("%{").and_then(|rest| rest.split_once('}')) {
            match variable(name, transfer) {
                Some(value) => text.push_str(&value),
                None => eprintln!("curl: unknown --write-out variable: '{name}'"),
            }
            rest = after;
        } else {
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
