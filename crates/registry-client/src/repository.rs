//! Downloads and uploads the manifests and blobs of one repository, verifying their digests.

use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use http::header::{ACCEPT, AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, LINK, LOCATION, WWW_AUTHENTICATE};
use http::uri::Authority;
use http::{HeaderValue, Method, Response, StatusCode, Uri};
use hyper::body::Incoming;
use serde::Deserialize;
use url::Url;

use crate::connection::{Body, Client, ProgressFn, Request, read_body};
use crate::connector::is_https;
use crate::error::{Error, Result};
use crate::login::{Challenge, Login, lacks_scope};
use crate::manifest::{ACCEPTED, Descriptor, Manifest, digest_of};
use crate::retry::retry_after;
use crate::server::{Server, is_loopback};

/// The maximum manifest size in bytes, which matches the limit that registries use.
const MAX_MANIFEST_SIZE: usize = 4 << 20;
/// The maximum size of a token, error or tag list response, in bytes.
const MAX_SMALL_RESPONSE_SIZE: usize = 1 << 20;
/// The maximum number of HTTP requests per operation, counting redirects and authentication.
const MAX_REQUESTS: usize = 8;
/// The maximum number of pages in a tag list.
const MAX_TAG_PAGES: usize = 100;

/// A client for one repository, with optional credentials.
pub struct Repository {
    server: Server,
    client: Client,
    name: String,
    login: Option<Login>,
    /// The cached `Authorization` header from the last challenge.
    authorization: Mutex<Option<HeaderValue>>,
}

impl Repository {
    /// Creates a client for a repository path such as `team/app`. This sends no request.
    pub fn new(server: Server, name: &str, login: Option<Login>) -> Self {
        Self { client: Client::new(&server), server, name: name.to_owned(), login, authorization: Mutex::default() }
    }

    /// Checks that the registry responds. A response that asks for authentication counts as success.
    pub async fn reach(&self) -> Result<()> {
        let request = self.request(Method::GET, "/v2/")?;
        self.client.exchange_once(&request).await.map(drop)
    }

    /// Checks that the registry accepts the credentials.
    ///
    /// # Errors
    /// A rejection has the same message as in `docker login`.
    pub async fn try_login(&self) -> Result<()> {
        let mut request = self.request(Method::GET, "/v2/")?;
        let address = request.uri.to_string();
        let refused = |status: StatusCode| Error::Refused {
            status: status.as_u16(),
            code: String::new(),
            message: format!("login attempt to {address} failed with status: {status}"),
        };
        match self.send(&mut request).await {
            Ok(response) if response.status().is_success() => Ok(()),
            Ok(response) => Err(refused(response.status())),
            Err(error) if error.is_unauthorized() => Err(refused(StatusCode::UNAUTHORIZED)),
            Err(error) => Err(error),
        }
    }

    /// Fetches the manifest for a tag or digest.
    ///
    /// # Errors
    /// Fails if the manifest doesn't exist or doesn't match the requested digest.
    pub async fn manifest(&self, reference: &str) -> Result<Manifest> {
        let mut request = self.get_request("manifests", reference)?;
        request.headers.insert(ACCEPT, HeaderValue::from_static(ACCEPTED));
        let (request, response) = self.send_checked(request).await?;

        let kind = response.headers().get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
        let media_type = kind.split(';').next().unwrap_or_default().trim().to_owned();
        let bytes = read_body(&request, response.into_body(), MAX_MANIFEST_SIZE).await?.to_vec();

        let digest = digest_of(&bytes);
        if reference.contains(':') && reference != digest {
            return Err(Error::Damaged(format!("manifest verification failed for digest {reference}")));
        }
        Ok(Manifest { digest, media_type, bytes })
    }

    /// Returns the digest that a tag points to, if the registry reveals it without sending the manifest. Docker Hub
    /// doesn't count this request toward its pull limit.
    pub async fn digest_of(&self, tag: &str) -> Result<Option<String>> {
        let mut request = Request { method: Method::HEAD, ..self.get_request("manifests", tag)? };
        request.headers.insert(ACCEPT, HeaderValue::from_static(ACCEPTED));
        let (_, response) = self.send_checked(request).await?;
        Ok(response.headers().get("docker-content-digest").and_then(|digest| digest.to_str().ok()).map(str::to_owned))
    }

    /// Downloads a small blob, such as an image configuration, into memory.
    pub async fn document(&self, blob: &Descriptor) -> Result<Vec<u8>> {
        if blob.size > MAX_MANIFEST_SIZE as u64 {
            return Err(Error::Damaged(format!(
                "{} is too large for an image configuration ({} bytes)",
                blob.digest, blob.size
            )));
        }

        let (request, response) = self.send_checked(self.get_request("blobs", &blob.digest)?).await?;
        let bytes = read_body(&request, response.into_body(), blob.size as usize).await?.to_vec();
        if digest_of(&bytes) != blob.digest {
            return Err(Error::Damaged(format!("image config verification failed for digest {}", blob.digest)));
        }
        Ok(bytes)
    }

    /// Returns the size of a blob, or `None` if the repository doesn't have it.
    pub async fn has(&self, blob: &str) -> Result<Option<u64>> {
        let request = Request { method: Method::HEAD, ..self.get_request("blobs", blob)? };
        match self.send_checked(request).await {
            Ok((_, response)) => {
                let length =
                    response.headers().get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
                Ok(length)
            }
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Mounts a blob from another repository in the same registry, to avoid uploading it. Returns `false` if the
    /// registry declines.
    pub async fn mount(&self, blob: &str, from: &str) -> Result<bool> {
        let request =
            self.request(Method::POST, &format!("/v2/{}/blobs/uploads/?mount={blob}&from={from}", self.name))?;
        let (request, response) = self.send_checked(request).await?;
        if response.status() == StatusCode::CREATED {
            return Ok(true);
        }
        // The registry declined the mount and started an upload session instead, so cancel that session.
        if let Ok(upload) = location(&request, &response) {
            let _ = self.send(&mut Request::new(Method::DELETE, upload)).await;
        }
        Ok(false)
    }

    /// Uploads a file as a blob. During the upload, `progress` is called with the number of bytes sent so far.
    pub async fn upload(&self, blob: &Descriptor, file: &Path, progress: ProgressFn) -> Result<()> {
        self.put_blob(&blob.digest, Body::File(file.into(), blob.size, progress)).await
    }

    /// Uploads a small blob from memory.
    pub async fn upload_bytes(&self, blob: &str, bytes: Vec<u8>) -> Result<()> {
        self.put_blob(blob, Body::Bytes(bytes.into())).await
    }

    async fn put_blob(&self, blob: &str, body: Body) -> Result<()> {
        let begin = self.request(Method::POST, &format!("/v2/{}/blobs/uploads/", self.name))?;
        let (begin, response) = self.send_checked(begin).await?;
        let upload = location(&begin, &response)?;

        let mark = if upload.query().is_some() { '&' } else { '?' };
        let mut request = Request::new(Method::PUT, parse(&begin, &format!("{upload}{mark}digest={blob}"))?);
        request.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
        request.body = body;
        self.send_checked(request).await.map(drop)
    }

    /// Uploads a manifest under a tag or its digest.
    pub async fn put_manifest(&self, reference: &str, media_type: &str, bytes: Vec<u8>) -> Result<()> {
        let mut request = Request { method: Method::PUT, ..self.get_request("manifests", reference)? };
        let kind = HeaderValue::try_from(media_type).map_err(|error| request.failed(error))?;
        request.headers.insert(CONTENT_TYPE, kind);
        request.body = Body::Bytes(bytes.into());
        self.send_checked(request).await.map(drop)
    }

    /// Lists the repository's tags.
    pub async fn tags(&self) -> Result<Vec<String>> {
        #[derive(Deserialize)]
        struct List {
            tags: Option<Vec<String>>,
        }

        let mut tags = Vec::new();
        let mut next = Some(self.get_request("tags", "list")?);
        for _ in 0..MAX_TAG_PAGES {
            let Some(request) = next.take() else { break };
            let (request, response) = self.send_checked(request).await?;
            let link = response.headers().get(LINK).and_then(|link| link.to_str().ok()).map(str::to_owned);

            let page = read_body(&request, response.into_body(), MAX_SMALL_RESPONSE_SIZE).await?;
            let page: List = serde_json::from_slice(&page).map_err(|error| request.failed(error))?;
            tags.extend(page.tags.unwrap_or_default());

            if let Some(address) = link.as_deref().and_then(link_target) {
                next = Some(Request::new(Method::GET, resolve(&request, address)?));
            }
        }
        Ok(tags)
    }

    fn request(&self, method: Method, target: &str) -> Result<Request> {
        let text = format!("{}://{}{target}", self.server.scheme(), self.server.authority);
        let uri = Uri::try_from(&text);
        Ok(Request::new(method, uri.map_err(|error| Error::Here(format!("{text} is not a valid URL: {error}")))?))
    }

    pub(crate) fn get_request(&self, what: &str, reference: &str) -> Result<Request> {
        self.request(Method::GET, &format!("/v2/{}/{what}/{reference}", self.name))
    }

    /// Sends a request and treats any status but 2xx as an error. Returns the response and the request that it answers,
    /// which has another URL after a redirect.
    pub(crate) async fn send_checked(&self, mut request: Request) -> Result<(Request, Response<Incoming>)> {
        let response = self.send(&mut request).await?;
        if response.status().is_success() {
            return Ok((request, response));
        }
        Err(response_error(&request, response).await)
    }

    /// Sends a request, following redirects and answering authentication challenges.
    async fn send(&self, request: &mut Request) -> Result<Response<Incoming>> {
        let mut logged_in = false;
        for _ in 0..MAX_REQUESTS {
            let is_registry = self.is_registry(&request.uri);
            request.headers.remove(AUTHORIZATION);
            // Only send credentials to the registry itself, never to a redirect target.
            if is_registry
                && let Some(cached) = self.authorization.lock().unwrap_or_else(PoisonError::into_inner).clone()
            {
                request.headers.insert(AUTHORIZATION, cached);
            }

            let response = self.client.exchange(request).await?;
            let status = response.status();
            if status == StatusCode::UNAUTHORIZED && is_registry && !logged_in {
                logged_in = true;
                let authorization = self.authorize(request, response).await?;
                *self.authorization.lock().unwrap_or_else(PoisonError::into_inner) = Some(authorization);
            } else if is_redirect(&request.method, status) {
                request.uri = location(request, &response)?;
            } else {
                return Ok(response);
            }
        }
        Err(request.failed(format_args!("stopped after {MAX_REQUESTS} redirects")))
    }

    fn is_registry(&self, uri: &Uri) -> bool {
        uri.scheme_str() == Some(self.server.scheme())
            && uri.authority().is_some_and(|authority| self.server.is_at(authority))
    }

    /// Returns the `Authorization` header that answers the registry's challenge.
    async fn authorize(&self, request: &Request, response: Response<Incoming>) -> Result<HeaderValue> {
        let values = response.headers().get_all(WWW_AUTHENTICATE);
        let challenge = Challenge::read(values.iter().filter_map(|value| value.to_str().ok()));

        match challenge {
            None => Err(response_error(request, response).await),
            Some(Challenge::Basic) => {
                let login = self.login.as_ref().ok_or_else(|| Error::NoLogin { request: request.describe() })?;
                sensitive_header(request, login.basic())
            }
            Some(Challenge::Bearer { realm, service, scope }) => {
                let token_request = self.token_request(request, &realm, &service, &scope)?;
                let token = self.fetch_token(&token_request).await?;
                sensitive_header(request, format!("Bearer {token}"))
            }
        }
    }

    /// Builds the request to the token server at `realm`, for a token that authorizes `request`.
    fn token_request(&self, request: &Request, realm: &str, service: &str, scope: &str) -> Result<Request> {
        if let Some(token) = self.login.as_ref().and_then(Login::identity_token) {
            return self.oauth_request(parse(request, realm)?, token, service, scope);
        }

        let user = self.login.as_ref().map_or("", |login| &login.user);
        // A challenge separates several scopes with spaces, but this form of request needs a parameter for each.
        let scopes = scope.split(' ').map(|scope| ("scope", scope));
        let parameters = query([("account", user), ("service", service)].into_iter().chain(scopes));
        let separator = if realm.contains('?') { '&' } else { '?' };

        let mut get = Request::new(Method::GET, parse(request, &format!("{realm}{separator}{parameters}"))?);
        self.check_token_server(&get)?;
        if let Some(login) = &self.login {
            get.headers.insert(AUTHORIZATION, sensitive_header(request, login.basic())?);
        }
        Ok(get)
    }

    /// Builds the OAuth 2 request that exchanges an identity token for an access token.
    fn oauth_request(&self, realm: Uri, token: &str, service: &str, scope: &str) -> Result<Request> {
        let mut post = Request::new(Method::POST, realm);
        self.check_token_server(&post)?;

        let grant = [("grant_type", "refresh_token"), ("refresh_token", token), ("client_id", "swarmlab")];
        let form = query(grant.into_iter().chain([("service", service), ("scope", scope)]));
        post.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/x-www-form-urlencoded"));
        post.body = Body::Bytes(form.into());
        Ok(post)
    }

    /// Requires HTTPS, unless the registry uses plain HTTP and the token server is the registry itself or on loopback.
    fn check_token_server(&self, token_request: &Request) -> Result<()> {
        let is_near = |issuer: &Authority| is_loopback(issuer.as_str()) || self.server.is_at(issuer);
        let allow_http = self.server.scheme() == "http" && token_request.uri.authority().is_some_and(is_near);
        if !is_https(&token_request.uri) && !allow_http {
            return Err(token_request.failed("refusing to send credentials to a token server that doesn't use HTTPS"));
        }
        Ok(())
    }

    async fn fetch_token(&self, request: &Request) -> Result<String> {
        #[derive(Deserialize)]
        struct Issued {
            token: Option<String>,
            access_token: Option<String>,
        }

        let response = self.client.exchange(request).await?;
        if !response.status().is_success() {
            return Err(response_error(request, response).await);
        }

        let body = read_body(request, response.into_body(), MAX_SMALL_RESPONSE_SIZE).await?;
        let issued: Option<Issued> = serde_json::from_slice(&body).ok();
        let token = issued.and_then(|issued| issued.token.or(issued.access_token));
        token.ok_or_else(|| request.failed("authorization server did not include a token in the response"))
    }
}

fn sensitive_header(request: &Request, text: String) -> Result<HeaderValue> {
    let mut value = HeaderValue::try_from(text)
        .map_err(|_| request.failed("the credentials contain characters that an HTTP header can't hold"))?;
    value.set_sensitive(true);
    Ok(value)
}

/// Returns the URL in a `Link` header, such as `<URL>; rel="next"`.
fn link_target(link: &str) -> Option<&str> {
    let (target, _) = link.trim().strip_prefix('<')?.split_once('>')?;
    Some(target)
}

/// Returns whether to repeat a request at the response's `Location`. Only 307 and 308 preserve an upload. After any other
/// redirect a client would send a GET instead, and its success wouldn't mean that anything was stored.
fn is_redirect(method: &Method, status: StatusCode) -> bool {
    match status.as_u16() {
        307 | 308 => true,
        301..=303 => matches!(*method, Method::GET | Method::HEAD),
        _ => false,
    }
}

/// Builds a query string from key-value pairs, skipping pairs whose value is empty.
fn query<'p>(pairs: impl Iterator<Item = (&'p str, &'p str)>) -> String {
    let given = pairs.filter(|(_, value)| !value.is_empty());
    form_urlencoded::Serializer::new(String::new()).extend_pairs(given).finish()
}

/// The body of a registry's error response.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ErrorResponse {
    errors: Vec<ErrorEntry>,
    /// The reason from Docker Hub's token server.
    details: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct ErrorEntry {
    code: String,
    message: String,
}

/// Converts an error response into an `Error` with the registry's code and message.
async fn response_error(request: &Request, response: Response<Incoming>) -> Error {
    let status = response.status().as_u16();
    let wait = retry_after(response.headers(), SystemTime::now());
    // Docker Hub responds like this both for a private repository and for one that doesn't exist.
    let is_denied =
        response.headers().get_all(WWW_AUTHENTICATE).iter().any(|value| value.to_str().is_ok_and(lacks_scope));

    let body = read_body(request, response.into_body(), MAX_SMALL_RESPONSE_SIZE).await.unwrap_or_default();
    let ErrorResponse { errors, details } = serde_json::from_slice(&body).unwrap_or_default();
    let first = errors.into_iter().next().unwrap_or_default();

    // A response to `HEAD` has no body, and a gateway's isn't JSON.
    let is_unexplained = first.code.is_empty() && first.message.is_empty();
    let (code, message) = match status {
        _ if is_denied => ("DENIED", "requested access to the resource is denied"),
        401 if is_unexplained => ("UNAUTHORIZED", details.as_deref().unwrap_or("authentication required")),
        429 if is_unexplained => ("TOOMANYREQUESTS", "too many requests"),
        _ => (first.code.as_str(), first.message.as_str()),
    };

    let mut message = printable(message);
    if status == 429
        && let Some(wait) = wait
    {
        message += &format!(" (try again in {} min)", wait.as_secs().div_ceil(60).max(1));
    }
    Error::Refused { status, code: printable(code), message }
}

/// Shortens a registry's text and removes its control characters.
fn printable(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(1000).collect()
}

fn parse(request: &Request, text: &str) -> Result<Uri> {
    let uri = Uri::try_from(text)
        .ok()
        .filter(|uri| matches!(uri.scheme_str(), Some("http" | "https")) && uri.host().is_some());
    uri.ok_or_else(|| request.failed("the registry returned an invalid URL"))
}

fn location(request: &Request, response: &Response<Incoming>) -> Result<Uri> {
    let target = response.headers().get(LOCATION).and_then(|location| location.to_str().ok());
    resolve(request, target.ok_or_else(|| request.failed("the response has no Location header"))?)
}

/// Resolves a URL that may be relative to the request's.
fn resolve(request: &Request, reference: &str) -> Result<Uri> {
    // An absolute URL is used as it is, because normalizing it would invalidate a CDN's signature.
    parse(request, reference).or_else(|invalid| {
        let joined = Url::parse(&request.uri.to_string()).and_then(|base| base.join(reference));
        parse(request, joined.map_err(|_| invalid)?.as_str())
    })
}
