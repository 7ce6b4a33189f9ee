//! Chooses the HTTP proxy for a request.

use std::sync::Arc;

use http::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};

/// The hosts that Docker never reaches through a proxy.
const LOOPBACK: &str = "localhost,127.0.0.0/8,::1";

/// The proxies through which registries are reached. The default is none.
#[derive(Debug, Clone, Default)]
pub struct Proxies(Option<Arc<Matcher>>);

impl Proxies {
    /// Uses the proxy at the URL `http` for plain requests, and the one at `https` for TLS. An empty URL means no proxy,
    /// and a URL may contain `USER:PASSWORD@`.
    ///
    /// `except` lists the domains, addresses and CIDR ranges that are reached directly, separated by commas. A domain
    /// includes its subdomains, and `*` matches everything.
    pub fn new(http: &str, https: &str, except: &str) -> Self {
        if except.split(',').any(|entry| entry.trim() == "*") {
            return Self::default();
        }
        Self(Some(Arc::new(Matcher::builder().http(http).https(https).no(except).build_lossy())))
    }

    /// Reads `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`, or their lowercase forms, with the function `variable`. As in
    /// Docker, loopback addresses are always reached directly.
    pub fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Self {
        let read = |name: &str| {
            variable(name)
                .filter(|value| !value.is_empty())
                .or_else(|| variable(&name.to_lowercase()))
                .unwrap_or_default()
        };
        Self::new(&read("HTTP_PROXY"), &read("HTTPS_PROXY"), &format!("{},{LOOPBACK}", read("NO_PROXY")))
    }

    pub(crate) fn for_request(&self, uri: &Uri) -> Option<Intercept> {
        self.0.as_ref()?.intercept(uri)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn proxy(variables: &[(&str, &str)], url: &str) -> Option<String> {
        let variable =
            |name: &str| variables.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned());
        let found = Proxies::from_variables(variable).for_request(&url.parse().unwrap())?;
        Some(found.uri().authority()?.to_string())
    }

    #[test]
    fn variables_choose_the_proxy_as_in_docker() {
        let variables = [
            ("HTTPS_PROXY", "http://ann:secret@tls.example:3128"),
            ("https_proxy", "http://unused.example"),
            ("HTTP_PROXY", ""),
            ("http_proxy", "plain.example:8080"),
            ("no_proxy", ".school.example, 192.0.2.0/24"),
        ];
        for (url, expected) in [
            ("https://registry.example/v2/", Some("tls.example:3128")),
            ("http://registry.example:5000/v2/", Some("plain.example:8080")),
            ("https://images.school.example/v2/", None),
            ("https://highschool.example/v2/", Some("tls.example:3128")),
            ("https://192.0.2.7:5000/v2/", None),
            ("http://localhost:5000/v2/", None),
            ("http://127.1.2.3:5000/v2/", None),
            ("http://[::1]:5000/v2/", None),
        ] {
            assert_eq!(proxy(&variables, url).as_deref(), expected, "{url}");
        }
        assert_eq!(proxy(&[variables[0], ("NO_PROXY", "*")], "https://192.0.2.7/v2/"), None);
        assert_eq!(proxy(&[], "https://registry.example/v2/"), None);
    }
}
