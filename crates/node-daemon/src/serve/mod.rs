//! Accepts connections for the Engine API and the metrics endpoint. `engine-api` handles the requests.

#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;
use std::time::Duration;

use engine_api::metrics::Metrics;
use engine_api::{Api, Unread};
use futures_util::FutureExt;
use http::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};
use tokio::sync::Semaphore;

/// The maximum number of metrics connections served concurrently. Further clients wait.
const METRICS_CLIENTS: usize = 16;

/// A function that sees each request.
pub type Observer = fn(&Request<Incoming>);

/// Serves the API until the listener fails. Each connection runs in its own Tokio task. `observe` sees each request.
pub async fn api(listener: UnixListener, api: Arc<Api>, observe: Observer) -> std::io::Result<()> {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => drop(tokio::spawn(connection(stream, api.clone(), observe))),
            Err(error) => wait_or_fail(error).await?,
        }
    }
}

/// Pauses if the `accept` error is transient, such as running out of file descriptors. Any other error is returned.
async fn wait_or_fail(error: std::io::Error) -> std::io::Result<()> {
    let transient = matches!(
        error.raw_os_error(),
        Some(nix::libc::EMFILE | nix::libc::ENFILE | nix::libc::ECONNABORTED | nix::libc::EINTR)
    );
    if !transient {
        return Err(error);
    }
    tracing::warn!("failed to accept a connection: {error}");
    tokio::time::sleep(Duration::from_millis(50)).await;
    Ok(())
}

async fn connection(stream: UnixStream, api: Arc<Api>, observe: Observer) {
    // Handlers can ask whether the client has yet to read some of their output.
    let file = stream.as_raw_fd();
    let unread = Unread(Arc::new(move || has_unread_output(file)));
    let service = service_fn(move |mut request: Request<Incoming>| {
        observe(&request);
        request.extensions_mut().insert(unread.clone());
        engine_api::answer(api.clone(), request).map(Ok::<_, Infallible>)
    });

    let served = http1::Builder::new()
        // Clients may half-close and keep reading, as `docker attach` does when its stdin ends.
        .half_close(true)
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades()
        .await;
    if let Err(error) = served {
        tracing::debug!("a connection ended early: {error}");
    }
}

fn has_unread_output(connection: RawFd) -> bool {
    let mut bytes: nix::libc::c_int = 0;
    // SAFETY: the caller keeps the connection open, and the kernel writes a single `int`.
    let known = unsafe { nix::libc::ioctl(connection, nix::libc::TIOCOUTQ, &raw mut bytes) } == 0;
    known && bytes > 0
}

/// Starts serving metrics on `addr` in the background.
pub async fn metrics(addr: SocketAddr, api: &Arc<Api>) -> std::io::Result<()> {
    let listener = TcpListener::bind(addr).await?;
    let metrics = Arc::new(Metrics::of(api).map_err(std::io::Error::other)?);
    tokio::spawn(accept_metrics_clients(listener, metrics));
    Ok(())
}

/// Serves up to [`METRICS_CLIENTS`] connections at a time, until the listener fails.
async fn accept_metrics_clients(listener: TcpListener, metrics: Arc<Metrics>) {
    let permits = Arc::new(Semaphore::new(METRICS_CLIENTS));
    loop {
        let Ok(permit) = permits.clone().acquire_owned().await else { return };
        let stream = match listener.accept().await {
            Ok((stream, _)) => stream,
            Err(error) => match wait_or_fail(error).await {
                Ok(()) => continue,
                Err(error) => return tracing::error!("stopped serving metrics: {error}"),
            },
        };

        let metrics = metrics.clone();
        tokio::spawn(async move {
            metrics_connection(stream, &metrics).await;
            drop(permit);
        });
    }
}

async fn metrics_connection(stream: TcpStream, metrics: &Metrics) {
    let service = service_fn(|request: Request<Incoming>| async move {
        Ok::<_, Infallible>(metrics.answer(request.uri().path()).await)
    });
    // Close the connection after one response, so that other clients get a turn.
    let _ = http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), service).await;
}
