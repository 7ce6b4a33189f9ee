//! Encodes log lines as syslog (RFC 3164 and 5424) and GELF 1.1 messages, with the fields that Docker sends.

use std::hash::{BuildHasher, RandomState};
use std::io::Write;

use container_runtime::{Inspect, LogLine, Stream};
use flate2::write::{GzEncoder, ZlibEncoder};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::attributes;

/// The largest GELF datagram in bytes, and the size of a chunk's header.
const GELF_DATAGRAM: usize = 1420;
const GELF_CHUNK_HEADER: usize = 12;

#[derive(Debug, Clone, Copy)]
pub(super) enum Format {
    Syslog { facility: usize, header: SyslogHeader },
    Gelf(Compression),
}

#[derive(Debug, Clone, Copy)]
pub(super) enum SyslogHeader {
    /// Like RFC 3164, but without the host name.
    Unix,
    Rfc3164,
    Rfc5424 {
        micros: bool,
    },
}

/// How GELF datagrams are compressed. TCP messages never are.
#[derive(Debug, Clone, Copy)]
pub(super) enum Compression {
    Gzip,
    Zlib,
    None,
}

/// Encodes the lines of one container.
pub(super) struct Encoder {
    format: Format,
    host: String,
    tag: String,
    /// The GELF fields that are the same for every line.
    fields: Value,
}

impl Encoder {
    pub fn new(format: Format, container: &Inspect, options: &Value) -> Self {
        let mut attributes = attributes(options, container.into());
        let tag = attributes.remove("tag").unwrap_or_else(|| container.id.short().to_owned());
        let host = nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned();
        let mut fields = json!({
            "version": "1.1", "host": host, "_tag": tag, "_command": container.args.join(" "),
            "_container_id": container.id.as_str(), "_container_name": container.name,
            "_image_id": container.image_id, "_image_name": container.config.image,
            "_created": time(container.created_at).to_string(),
        });
        for (name, value) in attributes {
            fields[format!("_{}", name.trim_prefix('_'))] = value.into();
        }
        Self { format, host, tag, fields }
    }

    /// Returns the messages for a line. There is none for an empty line, and several for a long GELF datagram.
    pub fn encode(&self, line: &LogLine, is_stream: bool) -> Vec<Vec<u8>> {
        let text = String::from_utf8_lossy(line.bytes.trim_suffix(b"\n"));
        if text.is_empty() {
            return Vec::new();
        }

        // Both formats use syslog's severities: 3 is "error" and 6 is "informational".
        let severity = if line.stream == Stream::Stderr { 3 } else { 6 };
        match self.format {
            Format::Syslog { facility, header } => {
                let header = self.syslog_header(header, time(line.at));
                let priority = facility * 8 + severity;
                vec![format!("<{priority}>{header} {text}\n").into()]
            }
            Format::Gelf(compression) => {
                let mut message = self.fields.clone();
                message["short_message"] = text.into();
                message["level"] = severity.into();
                let whole_millis = line.at / 1_000_000;
                message["timestamp"] = (whole_millis as f64 / 1000.0).into();
                let message = message.to_string().into_bytes();

                // In a stream, a NUL byte ends each message.
                if is_stream { vec![[message, vec![0]].concat()] } else { chunks(compress(message, compression)) }
            }
        }
    }

    fn syslog_header(&self, header: SyslogHeader, at: Timestamp) -> String {
        let Self { host, tag, .. } = self;
        let pid = std::process::id();
        match header {
            SyslogHeader::Unix => format!("{} {tag}[{pid}]:", at.strftime("%b %e %T")),
            SyslogHeader::Rfc3164 => format!("{} {host} {tag}[{pid}]:", at.strftime("%b %e %T")),
            SyslogHeader::Rfc5424 { micros: false } => format!("1 {at:.0} {host} {tag} {pid} {tag} -"),
            SyslogHeader::Rfc5424 { micros: true } => format!("1 {at:.6} {host} {tag} {pid} {tag} -"),
        }
    }
}

fn time(nanos: i64) -> Timestamp {
    Timestamp::from_nanosecond(nanos.into()).unwrap_or_default()
}

fn compress(message: Vec<u8>, compression: Compression) -> Vec<u8> {
    let mut packed = Vec::new();
    let level = flate2::Compression::fast();
    // An encoder finishes when it is dropped, and writing to memory can't fail.
    let _ = match compression {
        Compression::Gzip => GzEncoder::new(&mut packed, level).write_all(&message),
        Compression::Zlib => ZlibEncoder::new(&mut packed, level).write_all(&message),
        Compression::None => return message,
    };
    packed
}

/// Splits a message into datagrams.
fn chunks(message: Vec<u8>) -> Vec<Vec<u8>> {
    if message.len() <= GELF_DATAGRAM {
        return vec![message];
    }
    let parts = message.chunks(GELF_DATAGRAM - GELF_CHUNK_HEADER);
    let id = RandomState::new().hash_one(&message);
    let Some(count) = u8::try_from(parts.len()).ok().filter(|count| *count <= 128) else { return Vec::new() };
    parts
        .zip(0..)
        .map(|(part, number)| [&[0x1e, 0x0f], &id.to_be_bytes()[..], &[number, count], part].concat())
        .collect()
}
