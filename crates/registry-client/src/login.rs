//! Registry authentication: HTTP Basic credentials on each request, or a bearer token obtained with those credentials.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};

/// The maximum length of an authentication challenge, in bytes.
const MAX_CHALLENGE_LEN: usize = 8 << 10;
/// The username that marks the password as an identity token. Docker's credential helpers use the same convention.
const IDENTITY_TOKEN_USER: &str = "<token>";

/// A username and password. The `Debug` output omits the password.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// The username, or `<token>` if the password is an identity token (an OAuth 2 refresh token).
    pub user: String,
    /// The password or access token.
    pub password: String,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").field("user", &self.user).finish_non_exhaustive()
    }
}

/// The contents of the `X-Registry-Auth` header that Docker clients send.
#[derive(Deserialize, Default)]
#[serde(default)]
struct Header {
    username: String,
    password: String,
    auth: String,
    identitytoken: String,
}

impl Login {
    /// Parses an `X-Registry-Auth` header, which is base64-encoded JSON.
    ///
    /// Returns `None` if it is malformed or has no credentials. Docker Engine treats those two cases alike.
    pub fn from_header(value: &str) -> Option<Self> {
        if value.len() > 64 << 10 {
            return None;
        }

        // Accept both the URL-safe and the standard alphabet, with or without padding.
        let standard: String = value.trim_end_matches('=').replace('-', "+").replace('_', "/");
        let decode = |text: &str| base64::engine::general_purpose::STANDARD_NO_PAD.decode(text).ok();
        let header: Header = serde_json::from_slice(&decode(&standard)?).ok()?;

        if !header.identitytoken.is_empty() {
            return Some(Self { user: IDENTITY_TOKEN_USER.to_owned(), password: header.identitytoken });
        }
        if !header.username.is_empty() {
            return Some(Self { user: header.username, password: header.password });
        }

        // The `auth` field holds `USER:PASSWORD`, itself in base64.
        let pair = String::from_utf8(decode(header.auth.trim_end_matches('='))?).ok()?;
        let (user, password) = pair.split_once(':')?;
        Some(Self { user: user.to_owned(), password: password.to_owned() })
    }

    pub(crate) fn identity_token(&self) -> Option<&str> {
        (self.user == IDENTITY_TOKEN_USER).then_some(&self.password)
    }

    /// Returns the `Authorization` header value for Basic authentication.
    pub(crate) fn basic(&self) -> String {
        format!("Basic {}", STANDARD.encode(format!("{}:{}", self.user, self.password)))
    }
}

/// An authentication challenge from a registry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Challenge {
    Basic,
    /// Bearer authentication, with a token from the URL in `realm`.
    Bearer {
        realm: String,
        service: String,
        scope: String,
    },
}

impl Challenge {
    /// Parses `WWW-Authenticate` headers. Bearer is preferred over Basic.
    pub fn read<'a>(values: impl Iterator<Item = &'a str>) -> Option<Self> {
        let mut basic = None;
        for value in values.filter(|value| value.len() <= MAX_CHALLENGE_LEN) {
            let (scheme, rest) = split_scheme(value);
            if scheme.eq_ignore_ascii_case("bearer") {
                let param = |name: &str| parameter(rest, name).unwrap_or_default();
                return Some(Self::Bearer {
                    realm: parameter(rest, "realm")?,
                    service: param("service"),
                    scope: param("scope"),
                });
            }
            if scheme.eq_ignore_ascii_case("basic") {
                basic = Some(Self::Basic);
            }
        }
        basic
    }
}

/// Returns whether a `WWW-Authenticate` header says that the token is valid but doesn't grant access.
pub(crate) fn lacks_scope(challenge: &str) -> bool {
    parameter(split_scheme(challenge).1, "error").is_some_and(|error| error == "insufficient_scope")
}

/// Splits a challenge into its scheme and its parameters.
fn split_scheme(challenge: &str) -> (&str, &str) {
    challenge.trim().split_once(' ').unwrap_or((challenge.trim(), ""))
}

/// Returns one parameter from a list such as `a="b",c=d`. Quoted values may contain commas.
fn parameter(text: &str, wanted: &str) -> Option<String> {
    let mut rest = text;
    while let Some((name, more)) = rest.split_once('=') {
        let (value, after) = match more.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => more.split_once(',').unwrap_or((more, "")),
        };
        if name.trim_matches([' ', ',']).eq_ignore_ascii_case(wanted) {
            return Some(value.to_owned());
        }
        rest = after;
    }
    None
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn challenges_are_read_whatever_their_order() {
        let bearer = r#"Bearer realm="https://auth.example/token",service="reg",scope="repository:a/b:pull,push""#;
        let read = Challenge::read(["Basic realm=\"x\"", bearer].into_iter()).unwrap();
        let realm = "https://auth.example/token".to_owned();
        let scope = "repository:a/b:pull,push".to_owned();
        assert_eq!(read, Challenge::Bearer { realm, service: "reg".into(), scope });
        assert_eq!(Challenge::read(["basic realm=x"].into_iter()), Some(Challenge::Basic));
        for invalid in ["", "Bearer", "Bearer realm", "Bearer realm=\"x", "Digest realm=\"x\""] {
            assert_eq!(Challenge::read([invalid].into_iter()), None, "{invalid}");
        }
    }

    #[test]
    fn login_accepts_both_base64_alphabets_and_hides_the_password() {
        let json = r#"{"username":"ann","password":"p??>>w","serveraddress":"reg:5000"}"#;
        let login = Login { user: "ann".into(), password: "p??>>w".into() };
        for value in [STANDARD.encode(json), base64::engine::general_purpose::URL_SAFE.encode(json)] {
            assert_eq!(Login::from_header(&value), Some(login.clone()));
        }
        assert_eq!(Login::from_header(&STANDARD.encode(r#"{"auth":"YW5uOnA/Pz4+dw=="}"#)), Some(login.clone()));
        for header in ["", "e30=", "nonsense", "%%"] {
            assert_eq!(Login::from_header(header), None);
        }
        assert!(!format!("{login:?}").contains("p??"));
    }
}
