//! Tunnels connections from a local Unix socket to a remote Docker Engine. This lets code without TLS or SSH support
//! talk to that engine.

use std::io;
use std::os::unix::net::UnixStream;

use docker_endpoint::Endpoint;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;

/// Returns a function that opens connections to `endpoint`. The tunnel runs until the function is dropped.
pub fn to(endpoint: Endpoint) -> io::Result<impl Fn() -> io::Result<UnixStream>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (sender, mut receiver) = mpsc::unbounded_channel();
    let forward_all = async move {
        while let Some(socket) = receiver.recv().await {
            tokio::spawn(forward(socket, endpoint.clone()));
        }
    };
    std::thread::Builder::new().name("tunnel".into()).spawn(move || runtime.block_on(forward_all))?;
    Ok(move || {
        let (local, remote) = UnixStream::pair()?;
        remote.set_nonblocking(true)?;
        sender.send(remote).map_err(|_| io::Error::other("the tunnel to the remote Docker Engine is closed"))?;
        Ok(local)
    })
}

async fn forward(socket: UnixStream, endpoint: Endpoint) {
    let Ok(mut socket) = tokio::net::UnixStream::from_std(socket) else { return };
    let why = match endpoint.connect().await {
        Ok(mut engine) => match tokio::io::copy_bidirectional(&mut socket, &mut engine).await {
            Ok(_) => return,
            Err(error) => docker_endpoint::reason(&error),
        },
        Err(error) => error.to_string(),
    };
    // Report the error as an HTTP response. Even if an earlier response was only partly sent, the client can't mistake
    // this error for the rest of that response.
    let body = serde_json::json!({ "message": format!("{endpoint}: {why}") }).to_string();
    let head = format!("HTTP/1.1 502 Bad Gateway\r\nContent-Length: {}\r\n\r\n", body.len());
    let _ = socket.write_all((head + &body).as_bytes()).await;
}
