//! The gateway: the process outside a lab's sandbox that pulls images for its nodes.
//!
//! It runs as `swarmlab image-gateway DIR DISKS ACCESS` with its listening socket on stdin, and exits with the sandbox. Nodes are
//! untrusted. A request holds only an image's name and credentials, and [`Puller`] decides what may be contacted.

use std::ffi::OsString;
use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::{ExitCode, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use container_engine::registry::gateway::{Gateway, Request, Response, encode};
use container_engine::registry::{Failure, Outside, Progress};
use container_runtime::{Error, Kind, Result};
use image_reference::ImageReference;
use lab_sandbox::{InitConnection, Sandbox, state};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::cache::not_cached;
use crate::helper::{Job, failed};
use crate::{Access, Cache, Puller, block_on};

/// The hidden subcommand.
pub const MODE: &str = "image-gateway";
/// The socket's name in each node's directory.
const SOCKET: &str = "images.sock";
/// The maximum length of a request in bytes.
const MAX_REQUEST: u64 = 128 << 10;
/// How many requests are served at once. More wait in the socket's queue.
const MAX_CONNECTIONS: usize = 64;
/// How long a node may take to send its request, or to read a response.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long a pulled image is kept in the cache for a node that hasn't finished linking to it.
const LEASE: Duration = Duration::from_secs(600);

/// Returns the setting that makes a node's daemon use its lab's gateway. `lab_network` is in CIDR notation.
pub fn node_setting(lab_network: &str) -> Outside {
    let socket = Path::new(lab_sandbox::DAEMON_STATE).join(SOCKET);
    let Ok(lab_network) = lab_network.parse() else { return Outside::default() };
    Outside::Gateway(Gateway { socket, layers: lab_sandbox::IMAGE_LAYERS.into(), lab_network })
}

/// Creates the gateway's socket and makes it visible to the nodes' daemons.
///
/// # Errors
/// Fails if the sandbox's directory isn't writable.
pub fn listen<'a>(sandbox: &Sandbox, nodes: impl IntoIterator<Item = &'a str>) -> io::Result<UnixListener> {
    let path = sandbox.dir().join(SOCKET);
    let listener = UnixListener::bind(&path)?;
    // A node's root user may be any ID on this machine. The directories keep others out.
    fs::set_permissions(&path, fs::Permissions::from_mode(0o666))?;
    for node in nodes {
        fs::hard_link(&path, sandbox.node_dir(node).join(state::DAEMON_ONLY).join(SOCKET))?;
    }
    Ok(listener)
}

/// The entry point of `swarmlab image-gateway DIR DISKS ACCESS`.
pub fn main(args: &[OsString]) -> ExitCode {
    let access = args.get(2).and_then(|access| serde_json::from_slice(access.as_encoded_bytes()).ok());
    let ([dir, disks, _], Some(access)) = (args, access) else {
        eprintln!("swarmlab {MODE} is an internal command; don't run it directly");
        return ExitCode::from(2);
    };
    let Err(error) = run(dir.as_ref(), disks.as_ref(), access);
    eprintln!("{error}");
    ExitCode::FAILURE
}

fn run(dir: &Path, disks: &Path, access: Access) -> Result<std::convert::Infallible> {
    let sandbox = InitConnection::connect(dir).map_err(failed)?;
    std::thread::spawn(move || {
        sandbox.wait_for_exit();
        std::process::exit(0);
    });

    let listener = UnixListener::from(io::stdin().as_fd().try_clone_to_owned().map_err(failed)?);
    let puller = &Puller::for_lab(Cache::open()?, access);

    // The channel is a semaphore, with one message for each free slot.
    let (release, slots) = mpsc::channel();
    for _ in 0..MAX_CONNECTIONS {
        let _ = release.send(());
    }

    std::thread::scope(|scope| {
        loop {
            slots.recv().map_err(failed)?;
            let (node, _) = listener.accept().map_err(failed)?;
            let release = release.clone();
            scope.spawn(move || {
                if let Err(failure) = serve(puller, disks, &node) {
                    let _ = send_failure(&node, failure);
                }
                let _ = release.send(());
            });
        }
    })
}

fn send_failure(mut node: &UnixStream, failure: Failure) -> io::Result<()> {
    node.set_nonblocking(false)?;
    node.write_all(&encode(&Response::Failed(failure)))
}

/// Answers one request from a node of the lab whose disks are in `disks`.
fn serve(puller: &Puller, disks: &Path, mut node: &UnixStream) -> std::result::Result<(), Failure> {
    puller.cache.register_lab(disks)?;
    node.set_read_timeout(Some(TIMEOUT)).map_err(failed)?;
    node.set_write_timeout(Some(TIMEOUT)).map_err(failed)?;

    let mut line = String::new();
    BufReader::new(node.take(MAX_REQUEST)).read_line(&mut line).map_err(failed)?;
    let request = serde_json::from_str(&line).map_err(|_| Error::new(Kind::InvalidArgument, "invalid request"))?;

    let name = |text: &str| ImageReference::tagged(text).map_err(Error::from);
    let documents = match request {
        Request::Describe { image, login } => {
            let description = block_on(puller.describe(&name(&image)?, login.as_ref()))??;
            description.documents().to_vec()
        }
        Request::Pull { image, login } => return block_on(pull(puller, &name(&image)?, login, node))?,
        Request::Login { registry, login } => {
            block_on(puller.remote(&registry)?.try_login(&registry, login))??;
            Vec::new()
        }
        Request::Layer { image, diff_id } => return send_layer(puller, &name(&image)?, diff_id, node),
    };
    Ok(node.write_all(&encode(&Response::Done(documents))).map_err(failed)?)
}

/// Sends the archive of one of a cached image's layers.
fn send_layer(
    puller: &Puller,
    image: &ImageReference,
    diff_id: String,
    mut node: &UnixStream,
) -> std::result::Result<(), Failure> {
    let has_layer = puller.cached(image)?.is_some_and(|found| found.layers.iter().any(|(_, id)| *id == diff_id));
    if !has_layer {
        return Err(not_cached(image).into());
    }

    node.write_all(&encode(&Response::Done(Vec::new()))).map_err(failed)?;
    let out = OwnedFd::from(node.try_clone().map_err(failed)?);
    Job::Archive { layers: puller.cache.layers_dir(), diff_id }.run(Stdio::null(), out.into())?;
    Ok(())
}

/// Pulls an image and relays the progress, unless the node hangs up first.
async fn pull(
    puller: &Puller,
    image: &ImageReference,
    login: Option<registry_client::Login>,
    node: &UnixStream,
) -> std::result::Result<(), Failure> {
    node.set_nonblocking(true).map_err(failed)?;
    let mut node = node.try_clone().and_then(tokio::net::UnixStream::from_std).map_err(failed)?;
    let (mut from_node, mut to_node) = node.split();

    let (send, mut lines) = tokio::sync::mpsc::channel(64);
    let work = async move { puller.pull(image, login.as_ref(), &Progress::to(send)).await };
    let relay = async {
        while let Some(line) = lines.recv().await {
            let _ = to_node.write_all(&encode(&Response::Progress(line))).await;
        }
    };
    let pulled = tokio::select! {
        (pulled, ()) = async { tokio::join!(work, relay) } => pulled?,
        _ = from_node.read_u8() => return Ok(()),
    };

    to_node.write_all(&encode(&Response::Done(pulled.description.documents().to_vec()))).await.map_err(failed)?;
    // `pulled` keeps the layers in the cache until the node has linked to them and hangs up.
    let _ = tokio::time::timeout(LEASE, from_node.read_u8()).await;
    Ok(())
}
