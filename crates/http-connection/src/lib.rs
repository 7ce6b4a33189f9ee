//! Sends one HTTP/1.1 request over a stream that the caller has connected: TCP, TLS, a Unix socket or a pipe.

use std::error::Error;

use hyper::body::{Body, Incoming};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// Sends `request` and returns as soon as the response head arrives. The body streams, and the response can be upgraded.
///
/// A background task drives the connection. It closes the stream when the response is complete, or when this future or
/// the response is dropped. There is no timeout and no limit on the body: those are up to the caller.
///
/// # Errors
/// If the connection breaks before the response head is complete, or the peer doesn't speak HTTP/1.
pub async fn send<S, B>(stream: S, request: Request<B>) -> hyper::Result<Response<Incoming>>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    B: Body<Data: Send, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    // A connection error also fails the request or its body, so the task's result isn't needed.
    tokio::spawn(connection.with_upgrades());
    sender.send_request(request).await
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use http_body_util::BodyExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    async fn respond(server: &mut DuplexStream, response: &str) {
        let mut request = [0; 18];
        server.read_exact(&mut request).await.unwrap();
        assert_eq!(&request, b"GET / HTTP/1.1\r\n\r\n");
        server.write_all(response.as_bytes()).await.unwrap();
    }

    async fn is_closed(server: &mut DuplexStream) -> bool {
        server.read(&mut [0]).await.unwrap() == 0
    }

    #[tokio::test]
    async fn the_stream_closes_after_a_complete_response() {
        let (client, mut server) = duplex(1024);
        let answer = respond(&mut server, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok");
        let (response, ()) = tokio::join!(send(client, Request::new(String::new())), answer);
        assert_eq!(response.unwrap().into_body().collect().await.unwrap().to_bytes(), "ok");
        assert!(is_closed(&mut server).await);
    }

    #[tokio::test]
    async fn the_stream_closes_when_the_caller_gives_up_on_a_stalled_server() {
        let (client, mut server) = duplex(1024);
        tokio::select! {
            _ = send(client, Request::new(String::new())) => panic!("there is no response"),
            () = respond(&mut server, "") => {}
        }
        assert!(is_closed(&mut server).await, "before the head");

        let (client, mut server) = duplex(1024);
        let answer = respond(&mut server, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n");
        let (response, ()) = tokio::join!(send(client, Request::new(String::new())), answer);
        drop(response.unwrap());
        assert!(is_closed(&mut server).await, "during the body");
    }
}
