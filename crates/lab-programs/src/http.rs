//! The parts of HTTP/1.1 (RFC 9112) that our clients need: formatting requests, parsing response heads and decoding
//! bodies. Trailers are skipped, and keep-alive is not supported.

use std::io::{self, BufRead, Read};

/// The next three constants limit the size of a response's status line and headers, the length of a chunk-size line,
/// and the number of 1xx responses.
const MAX_HEAD: u64 = 64 * 1024;
const MAX_LINE: u64 = 4096;
const MAX_INFORMATIONAL: usize = 8;

/// The destination of a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Url {
    /// A host name or IP address. IPv6 addresses are in brackets.
    pub host: String,
    pub port: u16,
    /// Path and query.
    pub target: String,
}

/// Splits `host`, `host:port` or `[::1]:port` into the host and the unparsed port.
pub(crate) fn host_and_port(authority: &str) -> (&str, Option<&str>) {
    match authority.rfind(':').filter(|colon| !authority[*colon..].contains(']')) {
        Some(colon) => (&authority[..colon], Some(&authority[colon + 1..])),
        None => (authority, None),
    }
}

/// Formats a request head. Entries in `headers` replace default headers with the same name.
pub(crate) fn request(method: &str, url: &Url, headers: &[String]) -> String {
    let host = if url.port == 80 { url.host.clone() } else { format!("{}:{}", url.host, url.port) };
    let mut text = format!("{method} {} HTTP/1.1\r\n", url.target);
    for (name, value) in [("Host", host.as_str()), ("User-Agent", "curl"), ("Accept", "*/*"), ("Connection", "close")] {
        if !has_header(headers, name) {
            text.push_str(&format!("{name}: {value}\r\n"));
        }
    }
    headers.iter().for_each(|line| text.push_str(&format!("{line}\r\n")));
    text + "\r\n"
}

/// Returns whether one of these header lines is called `name`.
pub(crate) fn has_header(lines: &[String], name: &str) -> bool {
    lines.iter().any(|line| line.split(':').next().is_some_and(|given| given.eq_ignore_ascii_case(name)))
}

/// The status line and headers of a response.
#[derive(Debug)]
pub(crate) struct Head {
    pub code: u16,
    /// The raw bytes, including the final empty line.
    pub text: Vec<u8>,
    pub body: Body,
}

/// How the end of a body is determined.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Body {
    Length(u64),
    Chunks,
    /// The body ends when the connection closes.
    Close,
}

/// Reads a response head. Fails with `UnexpectedEof` if it is missing or incomplete, and with `InvalidData` if it isn't
/// HTTP/1.x.
pub(crate) fn read_head(reader: &mut impl BufRead, method: &str) -> io::Result<Head> {
    for _ in 0..MAX_INFORMATIONAL {
        let head = read_one_head(reader, method)?;
        if !(100..200).contains(&head.code) {
            return Ok(head);
        }
    }
    Err(invalid("the server sent too many informational (1xx) responses"))
}

fn read_one_head(reader: &mut impl BufRead, method: &str) -> io::Result<Head> {
    let text = read_until_empty_line(reader)?;

    let mut headers = header_slots(&text);
    let mut response = httparse::Response::new(&mut headers);
    let parsed = lenient_parser().parse_response(&mut response, &text);
    let code = match (parsed, response.code) {
        (Ok(httparse::Status::Complete(_)), Some(code)) => code,
        _ => return Err(invalid("Received HTTP/0.9 when not allowed")),
    };

    let declared = declared_body(response.headers)?;
    let without_body = method == "HEAD" || matches!(code, 100..=199 | 204 | 304);
    Ok(Head { code, text, body: if without_body { Body::Length(0) } else { declared } })
}

fn read_until_empty_line(reader: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut limited = reader.take(MAX_HEAD);
    let mut text = Vec::new();
    loop {
        let start = text.len();
        if limited.read_until(b'\n', &mut text)? == 0 {
            return Err(match limited.limit() {
                0 => invalid("the response headers are larger than 64 KiB"),
                _ => io::ErrorKind::UnexpectedEof.into(),
            });
        }
        if matches!(&text[start..], b"\r\n" | b"\n") {
            return Ok(text);
        }
    }
}

/// Returns how the body ends, according to the headers.
fn declared_body(headers: &[httparse::Header<'_>]) -> io::Result<Body> {
    let mut length = None;
    let mut chunks = false;
    for header in headers {
        let value = String::from_utf8_lossy(header.value);
        match header.name.to_ascii_lowercase().as_str() {
            "content-length" => {
                length = Some(value.trim().parse().map_err(|_| invalid("Invalid Content-Length: value"))?);
            }
            "transfer-encoding" => chunks |= value.to_ascii_lowercase().contains("chunked"),
            _ => {}
        }
    }

    Ok(if chunks { Body::Chunks } else { length.map_or(Body::Close, Body::Length) })
}

/// Returns a parser that tolerates what people type by hand into `nc`: extra spaces, and lines that aren't headers.
pub(crate) fn lenient_parser() -> httparse::ParserConfig {
    let mut parser = httparse::ParserConfig::default();
    parser.allow_multiple_spaces_in_request_line_delimiters(true).ignore_invalid_headers_in_requests(true);
    parser.allow_multiple_spaces_in_response_status_delimiters(true).ignore_invalid_headers_in_responses(true);
    parser.allow_spaces_after_header_name_in_responses(true);
    parser
}

/// Returns a buffer with a slot for every header that `head` could contain.
pub(crate) fn header_slots(head: &[u8]) -> Vec<httparse::Header<'_>> {
    vec![httparse::EMPTY_HEADER; head.iter().filter(|byte| **byte == b'\n').count()]
}

fn invalid(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}

/// The reason why a body could not be copied completely.
#[derive(Debug)]
pub(crate) enum BodyError {
    /// The connection closed while this many bytes of the body were still missing.
    Short(u64),
    Damaged,
    Read(io::Error),
    Write(io::Error),
}

/// Decodes a body and passes it to `sink` piece by piece.
pub(crate) fn copy(
    reader: &mut impl BufRead,
    body: Body,
    mut sink: impl FnMut(&[u8]) -> io::Result<()>,
) -> Result<(), BodyError> {
    match body {
        Body::Length(length) => copy_some(reader, length, &mut sink),
        Body::Close => match copy_some(reader, u64::MAX, &mut sink) {
            Err(BodyError::Short(_)) => Ok(()),
            other => other,
        },
        Body::Chunks => copy_chunks(reader, &mut sink),
    }
}

/// Decodes a chunked body. Each chunk is a line with its size, the data, and a line break.
fn copy_chunks(reader: &mut impl BufRead, sink: &mut impl FnMut(&[u8]) -> io::Result<()>) -> Result<(), BodyError> {
    loop {
        let size_line = line(reader)?;
        let size = match httparse::parse_chunk_size(format!("{size_line}\r\n").as_bytes()) {
            Ok(httparse::Status::Complete((_, size))) if !size_line.is_empty() => size,
            _ => return Err(BodyError::Damaged),
        };
        if size == 0 {
            // Skip the trailers, which end with an empty line.
            while !line(reader)?.is_empty() {}
            return Ok(());
        }

        copy_some(reader, size, sink)?;
        if !line(reader)?.is_empty() {
            return Err(BodyError::Damaged);
        }
    }
}

fn line(reader: &mut impl BufRead) -> Result<String, BodyError> {
    let mut bytes = Vec::new();
    reader.take(MAX_LINE).read_until(b'\n', &mut bytes).map_err(BodyError::Read)?;
    match bytes.last() {
        Some(b'\n') => Ok(String::from_utf8_lossy(&bytes).trim_end().to_owned()),
        Some(_) if bytes.len() as u64 == MAX_LINE => Err(BodyError::Damaged),
        _ => Err(BodyError::Short(1)),
    }
}

/// Passes exactly `left` bytes to `sink`.
fn copy_some(
    reader: &mut impl BufRead,
    mut left: u64,
    sink: &mut impl FnMut(&[u8]) -> io::Result<()>,
) -> Result<(), BodyError> {
    while left > 0 {
        let available = match reader.fill_buf() {
            Ok(available) => available,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(BodyError::Read(error)),
        };
        if available.is_empty() {
            return Err(BodyError::Short(left));
        }

        let piece = available.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        sink(&available[..piece]).map_err(BodyError::Write)?;
        reader.consume(piece);
        left -= piece as u64;
    }
    Ok(())
}
