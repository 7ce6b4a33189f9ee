//! Parses engine addresses as given to `-H` and `DOCKER_HOST`.

use std::fmt;
use std::path::PathBuf;

use crate::DEFAULT_HOST;

/// The address of an engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Address {
    /// A local Unix socket.
    Unix(PathBuf),
    /// A TCP address as `HOST:PORT`.
    Tcp(String),
    /// A remote host reached over SSH.
    Ssh(Login),
}

/// An SSH destination, and the path of the engine's socket on that remote machine.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Login {
    /// The user name, or `None` to use ssh's default.
    pub user: Option<String>,
    /// The host name, as passed to ssh.
    pub host: String,
    /// The SSH port, or `None` to use ssh's default.
    pub port: Option<u16>,
    /// The path of the engine's socket on the remote machine, or `None` for the default path.
    pub socket: Option<String>,
}

/// An invalid `ssh://` URL.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoginError {
    #[error("{what} not allowed: {more:?}")]
    Suffix { what: &'static str, more: String },
    #[error("plain-text password is not supported")]
    Password,
    #[error("invalid port in {authority:?}")]
    Port { authority: String },
    #[error("hostname is empty")]
    EmptyHost,
}

/// An invalid engine address.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AddressError {
    #[error("unable to resolve docker endpoint: invalid bind address format: {text}")]
    Format { text: String },
    #[error("ssh host connection is not valid: invalid SSH URL: {reason}")]
    Ssh {
        #[source]
        reason: LoginError,
    },
}

impl Address {
    /// Parses an address. Without a scheme it is a TCP address, and if it is empty, the default one.
    pub(crate) fn from_text(text: &str) -> Result<Self, AddressError> {
        let invalid = || AddressError::Format { text: text.to_owned() };
        let text = text.trim();

        match text.split_once("://") {
            Some(("unix", "")) => Self::from_text(DEFAULT_HOST),
            Some(("unix", path)) => Ok(Self::Unix(path.into())),
            Some(("tcp", address)) => {
                let address = address.trim_end_matches('/');
                if address.contains('/') {
                    return Err(invalid());
                }
                let (host, port) = split(address).ok_or_else(invalid)?;
                let host = if host.is_empty() { "localhost" } else { host };
                Ok(Self::Tcp(format!("{host}:{}", port.unwrap_or(2375))))
            }
            Some(("ssh", rest)) => login(rest).map(Self::Ssh).map_err(|reason| AddressError::Ssh { reason }),
            Some(_) => Err(invalid()),
            None if text.is_empty() => Self::from_text(DEFAULT_HOST),
            None if text.starts_with('/') => Err(invalid()),
            None => Self::from_text(&format!("tcp://{text}")),
        }
    }
}

/// Splits an address into host and port. An IPv6 host keeps its brackets.
fn split(address: &str) -> Option<(&str, Option<u16>)> {
    match address.rsplit_once(':') {
        Some((host, "")) => Some((host, None)),
        Some((host, port)) if !port.contains(']') => Some((host, Some(port.parse().ok()?))),
        _ => Some((address, None)),
    }
}

/// Parses the `[USER@]HOST[:PORT][/SOCKET]` that follows `ssh://`.
fn login(text: &str) -> Result<Login, LoginError> {
    for (sign, what) in [('?', "query parameters are"), ('#', "fragments are")] {
        if let Some((_, more)) = text.split_once(sign) {
            return Err(LoginError::Suffix { what, more: more.to_owned() });
        }
    }

    let (authority, path) = text.find('/').map_or((text, ""), |at| text.split_at(at));
    let (user, host_and_port) = match authority.rsplit_once('@') {
        Some((user, _)) if user.contains(':') => return Err(LoginError::Password),
        Some((user, host_and_port)) => (Some(user.to_owned()), host_and_port),
        None => (None, authority),
    };

    let (host, port) = split(host_and_port).ok_or_else(|| LoginError::Port { authority: host_and_port.to_owned() })?;
    let host = host.trim_matches(['[', ']']).to_owned();
    if host.is_empty() {
        return Err(LoginError::EmptyHost);
    }
    let socket = if path.is_empty() { None } else { Some(path.to_owned()) };
    Ok(Login { user, host, port, socket })
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "unix://{}", path.display()),
            Self::Tcp(address) => write!(f, "tcp://{address}"),
            Self::Ssh(Login { user, host, port, socket }) => {
                let user = user.as_ref().map_or(String::new(), |user| format!("{user}@"));
                let port = port.map_or(String::new(), |port| format!(":{port}"));
                write!(f, "ssh://{user}{host}{port}{}", socket.as_deref().unwrap_or_default())
            }
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn addresses_parse_like_docker() {
        for (text, read) in [
            ("", DEFAULT_HOST),
            ("unix://", DEFAULT_HOST),
            ("tcp://shop", "tcp://shop:2375"),
            ("10.0.0.1:99/", "tcp://10.0.0.1:99"),
            (":1", "tcp://localhost:1"),
            ("tcp://[::1]:1", "tcp://[::1]:1"),
            ("ssh://me@far:2200/run/d.sock", "ssh://me@far:2200/run/d.sock"),
        ] {
            assert_eq!(Address::parse(text).unwrap().to_string(), read, "{text}");
        }
        let ipv6_login = Login { host: "::1".into(), port: Some(22), ..Login::default() };
        assert_eq!(Address::parse("ssh://[::1]:22"), Ok(Address::Ssh(ipv6_login)));
    }

    #[test]
    fn invalid_addresses_report_the_reason() {
        for (text, expected) in [
            ("foo://x", "invalid bind address format: foo://x"),
            ("https://x", "invalid bind address format: https://x"),
            ("tcp://a:x", "invalid bind address format: tcp://a:x"),
            ("/x", "invalid bind address format: /x"),
            ("ssh://", "invalid SSH URL: hostname is empty"),
            ("ssh://a:pw@b", "invalid SSH URL: plain-text password is not supported"),
            ("ssh://a?x", "invalid SSH URL: query parameters are not allowed: \"x\""),
        ] {
            let reason = Address::parse(text).unwrap_err();
            assert!(reason.ends_with(expected), "{text}: {reason}");
        }
    }
}
