//! A filtering proxy between a lab's commands and a remote swarm. It shows only the objects that this lab run
//! created, and protects all other objects from changes. [`rules`] decides what is allowed.

use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use container_runtime::image::builtin;
use docker_api::ApiVersion;
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::{Bytes, Incoming};
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::UnixListener;
use tokio::sync::{Semaphore, oneshot};

use super::error::RemoteError;
use super::rules::{self, ApiCall, CREATABLE, Kind, LABEL};
use super::upstream::{Upstream, read_json};

/// The maximum size of a spec in a request.
const MAX_SPEC_BYTES: usize = 4 << 20;
/// The time limit for removing the lab's objects from the swarm. Removal can be slow, because a network can't be
/// removed until the last task that uses it has exited.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// The maximum number of connections per socket.
const MAX_CONNECTIONS: usize = 64;

type Body = BoxBody<Bytes, hyper::Error>;
/// The status and message of a rejected request.
type Refusal = (StatusCode, String);

/// The proxy. It runs until it is closed or dropped.
pub struct Proxy {
    /// The label on the objects that this lab run creates.
    label: String,
    /// The running proxy, or `None` once it is closed.
    open: Mutex<Option<Open>>,
    state: Arc<State>,
}

/// The sender of a request.
#[derive(Clone, Copy, PartialEq)]
enum Client {
    /// swarmlab itself, whose background requests say nothing about the current step.
    Runner,
    Command,
}

/// A request of the form `METHOD [/VERSION]/KIND/NAME[/ACTION][?QUERY]`. Missing parts are empty.
struct ObjectCall<'a> {
    method: Method,
    /// Includes the leading `/`.
    version: &'a str,
    kind: Kind,
    name: &'a str,
    action: &'a str,
    /// Includes the leading `?`.
    query: &'a str,
}

struct Open {
    /// Dropping this sender stops the proxy.
    stop: oneshot::Sender<()>,
    /// The proxy's thread, which exits after the cleanup.
    thread: JoinHandle<Result<(), RemoteError>>,
}

struct State {
    swarm: Upstream,
    run: String,
    /// Whether this lab run loaded the lab images into the swarm.
    loaded_images: bool,
    /// A lock that is held while an object is being created, so that the cleanup doesn't miss the new object.
    creating: tokio::sync::Mutex<()>,
    /// Why the last forbidden request of a command was refused.
    refusal: Mutex<Option<String>>,
}

impl Proxy {
    /// Starts the proxy on two sockets: `runner` for swarmlab itself, and `commands` for the lab's commands.
    /// If `loaded_images` is set, the cleanup also removes the lab images.
    pub fn open(swarm: Upstream, run: String, loaded_images: bool, runner: &Path, commands: &Path) -> io::Result<Self> {
        let mut listeners = Vec::new();
        for (path, client) in [(runner, Client::Runner), (commands, Client::Command)] {
            let listener = std::os::unix::net::UnixListener::bind(path)?;
            listener.set_nonblocking(true)?;
            // The lab's processes run as other users, so the socket must be accessible to them. The parent directory's
            // permissions keep everyone else out.
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o666))?;
            listeners.push((listener, client));
        }

        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let label = format!("{LABEL}={run}");
        let state = Arc::new(State {
            swarm,
            run,
            loaded_images,
            creating: tokio::sync::Mutex::default(),
            refusal: Mutex::default(),
        });

        let (stop, stopped) = oneshot::channel();
        let serving = serve_and_clean_up(listeners, state.clone(), stopped);
        let thread = std::thread::Builder::new().name("gate".into()).spawn(move || runtime.block_on(serving))?;
        Ok(Self { label, open: Mutex::new(Some(Open { stop, thread })), state })
    }

    /// Returns why a command's request was forbidden, if one has been since the last call.
    pub fn take_refusal(&self) -> Option<String> {
        self.state.refusal.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Stops the proxy and removes the objects that this run created.
    ///
    /// # Errors
    /// Fails if objects remain. The message says how to find them.
    pub fn close(&self) -> Result<(), RemoteError> {
        let Some(Open { stop, thread }) = self.open.lock().unwrap_or_else(PoisonError::into_inner).take() else {
            return Ok(());
        };
        drop(stop);
        let removed = thread.join().unwrap_or(Err(RemoteError::CleanupPanicked));
        let kinds = CREATABLE.map(Kind::word).join("|");
        removed.map_err(|error| RemoteError::Leftovers { error: Box::new(error), kinds, label: self.label.clone() })
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        if let Err(error) = self.close() {
            eprintln!("swarmlab: {error}");
        }
    }
}

/// Serves requests until `stopped` resolves, and then removes the lab's objects.
async fn serve_and_clean_up(
    listeners: Vec<(std::os::unix::net::UnixListener, Client)>,
    state: Arc<State>,
    stopped: oneshot::Receiver<()>,
) -> Result<(), RemoteError> {
    for (listener, client) in listeners {
        let listener = UnixListener::from_std(listener).map_err(RemoteError::Listen)?;
        tokio::spawn(serve(listener, client, state.clone()));
    }
    let _ = stopped.await;

    let _creating = state.creating.lock().await;
    state.remove_all().await
}

async fn serve(listener: UnixListener, client: Client, state: Arc<State>) {
    let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let Ok((stream, _)) = listener.accept().await else {
            // The process has probably run out of descriptors, so wait for some to be closed.
            tokio::time::sleep(RETRY_INTERVAL).await;
            continue;
        };

        let state = state.clone();
        tokio::spawn(async move {
            let service = hyper::service::service_fn(move |request| {
                let state = state.clone();
                async move { Ok::<_, std::convert::Infallible>(state.respond(request, client).await) }
            });
            let _ = hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
            drop(permit);
        });
    }
}

fn text(status: StatusCode, value: &Value) -> Response<Body> {
    let body = Full::new(Bytes::from(value.to_string())).map_err(|never| match never {}).boxed();
    let mut response = Response::new(body);
    *response.status_mut() = status;
    response.headers_mut().insert("Content-Type", hyper::header::HeaderValue::from_static("application/json"));
    response
}

fn bad_gateway(why: impl std::fmt::Display) -> Refusal {
    (StatusCode::BAD_GATEWAY, format!("the swarm isn't responding: {why}"))
}

/// Returns Docker's error for a missing object.
fn unknown(kind: Kind, name: &str) -> Refusal {
    (StatusCode::NOT_FOUND, format!("{} {name} not found", kind.word()))
}

impl State {
    async fn respond(self: Arc<Self>, request: Request<Incoming>, client: Client) -> Response<Body> {
        let response = self.clone().route(request).await;
        if let Err((StatusCode::FORBIDDEN, message)) = &response
            && client == Client::Command
        {
            *self.refusal.lock().unwrap_or_else(PoisonError::into_inner) = Some(message.clone());
        }
        response.unwrap_or_else(|(status, message)| text(status, &json!({ "message": message })))
    }

    async fn route(self: Arc<Self>, request: Request<Incoming>) -> Result<Response<Body>, Refusal> {
        let (head, body) = request.into_parts();
        let method = head.method;
        let (_, path) = ApiVersion::split_path(head.uri.path());
        let version = head.uri.path().strip_suffix(path).unwrap_or_default();
        let query = head.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let target = format!("{version}{path}{query}");

        let Some(call) = rules::classify(method.as_str(), path) else {
            let message = format!(
                "{method} {path}: on a remote swarm, a lab can only use services, networks, secrets and configs"
            );
            return Err((StatusCode::FORBIDDEN, message));
        };

        match call {
            ApiCall::Info => self.forward(&method, &target, Bytes::new()).await,
            ApiCall::List(kind) => self.list(kind, &target).await,
            ApiCall::Create(kind) => self.create(kind, target, body).await,
            ApiCall::Object(kind, name, action) => {
                self.call_on_object(ObjectCall { method, version, kind, name, action, query: &query }, body).await
            }
        }
    }

    /// Forwards a request about one object. The lab may only change the objects that it owns.
    async fn call_on_object(&self, call: ObjectCall<'_>, body: Incoming) -> Result<Response<Body>, Refusal> {
        let ObjectCall { method, version, kind, name, action, query } = call;
        let is_read = method == Method::GET;

        // Look the object up first, to see whether it is the lab's.
        let lookup_query = if is_read { query } else { "" };
        let lookup = format!("{version}/{}/{name}{lookup_query}", kind.path());
        let (mut object, owned) = self.find(kind, &lookup, name).await?;
        if !(owned || is_read) {
            return Err(unknown(kind, name));
        }

        // The lookup already answers an `inspect`.
        if is_read && action.is_empty() {
            rules::strip_run_label(&mut object);
            return Ok(text(StatusCode::OK, &object));
        }

        let spec = if action == "update" { self.with_run_label(kind, body).await? } else { Bytes::new() };
        let action_suffix = if action.is_empty() { String::new() } else { format!("/{action}") };
        // Use the object's ID in the request, because the name may have been reused for a different object
        // since the lookup.
        let target_by_id = format!("{version}/{}/{}{action_suffix}{query}", kind.path(), kind.id(&object));
        self.forward(&method, &target_by_id, spec).await
    }

    async fn forward(&self, method: &Method, target: &str, body: Bytes) -> Result<Response<Body>, Refusal> {
        let response = self.swarm.send(method, target, body).await.map_err(bad_gateway)?;
        Ok(response.map(BodyExt::boxed))
    }

    async fn create(self: Arc<Self>, kind: Kind, target: String, body: Incoming) -> Result<Response<Body>, Refusal> {
        let spec = self.with_run_label(kind, body).await?;

        // Create the object in a separate Tokio task, which keeps running if the client disconnects. The task holds the
        // `creating` lock, so the cleanup waits for the new object and doesn't miss it.
        let creating = tokio::spawn(async move {
            let _creating = self.creating.lock().await;
            self.swarm.ask(&Method::POST, &target, spec).await
        });
        let (status, response) = creating.await.map_err(bad_gateway)?.map_err(bad_gateway)?;
        Ok(text(status, &response))
    }

    /// Lists the objects of one kind that this lab run created. A list of networks also includes the predefined
    /// networks.
    async fn list(&self, kind: Kind, path: &str) -> Result<Response<Body>, Refusal> {
        let response = self.swarm.send(&Method::GET, path, Bytes::new()).await.map_err(bad_gateway)?;
        let status = response.status();
        let mut all = read_json(response.into_body()).await.map_err(bad_gateway)?;

        if let Value::Array(all) = &mut all {
            if kind == Kind::Task {
                let services = self.list_owned(Kind::Service).await.map_err(bad_gateway)?;
                all.retain(|task| services.iter().any(|service| service["ID"] == task["ServiceID"]));
            } else {
                all.retain(|object| self.is_owned(kind, object) || kind.is_predefined(object));
            }
        }

        rules::strip_run_label(&mut all);
        Ok(text(status, &all))
    }

    /// Fetches an object that the lab may see, and returns whether the lab may also change it. `name` is used in
    /// errors.
    async fn find(&self, kind: Kind, path: &str, name: &str) -> Result<(Value, bool), Refusal> {
        let (status, object) = self.swarm.ask(&Method::GET, path, Bytes::new()).await.map_err(bad_gateway)?;
        let owned = match kind {
            Kind::Task if status.is_success() => {
                let services = self.list_owned(Kind::Service).await.map_err(bad_gateway)?;
                services.iter().any(|service| service["ID"] == object["ServiceID"])
            }
            _ => self.is_owned(kind, &object),
        };
        if owned || kind.is_predefined(&object) { Ok((object, owned)) } else { Err(unknown(kind, name)) }
    }

    fn is_owned(&self, kind: Kind, object: &Value) -> bool {
        kind.run(object) == Some(&self.run)
    }

    /// Validates a spec and adds the label that identifies this lab run. The spec may only refer to networks that this
    /// run created.
    async fn with_run_label(&self, kind: Kind, body: Incoming) -> Result<Bytes, Refusal> {
        let bad_request = |why: String| (StatusCode::BAD_REQUEST, why);
        let body =
            Limited::new(body, MAX_SPEC_BYTES).collect().await.map_err(|error| bad_request(error.to_string()))?;
        let body = serde_json::from_slice(&body.to_bytes()).map_err(|error| bad_request(error.to_string()))?;
        let (spec, networks) =
            rules::with_run_label(kind, body, &self.run).map_err(|why| (StatusCode::FORBIDDEN, why.to_string()))?;

        for network in networks {
            // The name becomes part of a URL, in which these patterns would change the meaning.
            if ["..", "/", "%", "?", "#", " "].iter().any(|pattern| network.contains(pattern)) {
                return Err(unknown(Kind::Network, &network));
            }
            let (_, owned) = self.find(Kind::Network, &format!("/networks/{network}"), &network).await?;
            if !owned {
                let message = format!("on a remote swarm, a lab can only use networks that it created, not {network}");
                return Err((StatusCode::FORBIDDEN, message));
            }
        }
        Ok(Bytes::from(spec.to_string()))
    }

    async fn list_owned(&self, kind: Kind) -> Result<Vec<Value>, RemoteError> {
        let all = list(&self.swarm, kind).await?;
        Ok(all.into_iter().filter(|object| self.is_owned(kind, object)).collect())
    }

    async fn remove_all(&self) -> Result<(), RemoteError> {
        let deadline = Instant::now() + CLEANUP_TIMEOUT;
        for kind in CREATABLE {
            loop {
                let left = self.list_owned(kind).await?;
                let paths: Vec<_> = left.iter().map(|object| format!("/{}/{}", kind.path(), kind.id(object))).collect();
                let all_removed = self.remove(&paths, deadline).await?;
                if all_removed {
                    break;
                }
            }
        }

        if self.loaded_images {
            let images: Vec<String> = builtin::names().map(|name| format!("/images/{name}")).collect();
            while !self.remove(&images, deadline).await? {}
        }
        Ok(())
    }

    /// Deletes the objects at `paths`. If an object is still in use, waits briefly and returns `false`.
    async fn remove(&self, paths: &[String], deadline: Instant) -> Result<bool, RemoteError> {
        let mut last_refusal = None;
        for path in paths {
            let (status, response) = self.swarm.ask(&Method::DELETE, path, Bytes::new()).await?;
            if !status.is_success() && status != StatusCode::NOT_FOUND {
                let message = response["message"].as_str().unwrap_or("refused").to_owned();
                last_refusal = Some(RemoteError::InUse { path: path.clone(), message });
            }
        }

        match last_refusal {
            None => Ok(true),
            Some(why) if Instant::now() > deadline => Err(why),
            Some(_) => {
                // The object is still in use by a swarm task that is shutting down. No event reports the task's exit,
                // so sleep and retry.
                tokio::time::sleep(RETRY_INTERVAL).await;
                Ok(false)
            }
        }
    }
}

/// Lists all objects of one kind in the swarm.
pub async fn list(swarm: &Upstream, kind: Kind) -> Result<Vec<Value>, RemoteError> {
    let (status, all) = swarm.ask(&Method::GET, &format!("/{}", kind.path()), Bytes::new()).await?;
    match all {
        Value::Array(all) if status.is_success() => Ok(all),
        refused => Err(RemoteError::Refused(
            refused["message"].as_str().unwrap_or("the manager didn't return a list of objects").to_owned(),
        )),
    }
}
