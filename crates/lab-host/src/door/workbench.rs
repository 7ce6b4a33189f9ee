//! A student's link: the workbench's files, and its connections to their seat.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http_body_util::Either;
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncWriteExt, copy_bidirectional};
use tokio::net::UnixStream;

use super::{Door, Reply, cookie, json, page, redirect, set_cookie};
use crate::host::Admission;
use crate::{pages, store};
use lab_learner::hosted::{self, Clock, Visitor};
use lab_web::site::{self, Answer, Site, text};

/// The cookie that tells the browsers on one link apart.
const BROWSER: &str = "browser";
/// How long a seat may take to start, in steps of [`RETRY_DELAY`].
const CONNECT_ATTEMPTS: u32 = 600;
const RETRY_DELAY: Duration = Duration::from_millis(50);

impl Door {
    /// Answers a request whose path starts with `key`, followed by `rest`.
    pub(super) fn workbench(
        &self,
        request: Request<Incoming>,
        key: &str,
        rest: &[&str],
        seat: usize,
        visitor: Visitor,
    ) -> Answer {
        let clock = self.host.lock().clock(seat);
        let is_open = matches!(clock, None | Some(Clock::Running(_)));
        let is_link_itself = rest.is_empty() || (rest == [""] && request.uri().query().is_none() && clock.is_some());

        match rest {
            ["live", "open"] => {
                self.host.lock().desks[seat].asked = Some(Instant::now());
                json(&is_open.into())
            }
            _ if is_link_itself => redirect(&format!("/{key}/{}", self.host.material.first_page())),
            ["live", ..] if !is_open => text(StatusCode::FORBIDDEN, "The exam isn't running.\n"),
            _ if !is_open => page(pages::student::outside_exam(&self.host, seat, key)),
            _ => self.serve_workbench(request, key, seat, visitor),
        }
    }

    fn serve_workbench(&self, request: Request<Incoming>, key: &str, seat: usize, visitor: Visitor) -> Answer {
        let browser = cookie(&request, BROWSER).map(str::to_owned);
        let is_page = request.uri().path().ends_with('/') || request.uri().path().ends_with(".html");
        let on_socket = |upgrade| {
            // Without an admission, the connection closes, and the page tries again.
            if let Some(admission) = self.host.admit(seat, visitor, browser.as_deref()) {
                let socket = self.host.seat(seat).socket(hosted::PAGES);
                tokio::spawn(tunnel(upgrade, socket, visitor, admission));
            }
        };

        let site = Site { files: Arc::clone(&self.files), key: key.to_owned(), hosts: self.hosts.clone() };
        let mut answer = site::answer(&site, request, on_socket);
        if is_page
            && browser.is_none()
            && let Ok(name) = store::secret(12)
        {
            set_cookie(&mut answer, BROWSER, &name, &format!("/{key}"));
        }
        answer
    }

    /// Passes a request on to a seat, which checks it, and filters the headers in both directions.
    pub(super) async fn forward_to_port(&self, seat: usize, request: Request<Incoming>) -> Reply {
        let is_open = matches!(self.host.lock().clock(seat), None | Some(Clock::Running(_)));
        let socket = self.host.seat(seat).socket(hosted::PORTS);
        let response = match UnixStream::connect(socket).await {
            Ok(stream) if is_open => http_connection::send(stream, request).await.ok(),
            _ => None,
        };

        let not_running = || text(StatusCode::BAD_GATEWAY, "The lab isn't running.\n").map(Either::Left);
        response.map_or_else(not_running, |response| response.map(Either::Right))
    }
}

/// Passes a WebSocket's frames between a page and its seat, until one of them closes or the link is revoked.
async fn tunnel(
    upgrade: OnUpgrade,
    socket: std::path::PathBuf,
    visitor: Visitor,
    mut admission: Admission,
) -> io::Result<()> {
    let relay = async {
        let mut page = TokioIo::new(upgrade.await.map_err(io::Error::other)?);
        let mut seat = connect(&socket).await?;
        seat.write_u8(visitor as u8).await?;
        copy_bidirectional(&mut page, &mut seat).await.map(drop)
    };
    tokio::select! {
        relayed = relay => relayed,
        _ = admission.hang_up.changed() => Ok(()),
    }
}

/// Connects to a seat that may still be starting.
async fn connect(socket: &std::path::Path) -> io::Result<UnixStream> {
    for _ in 1..CONNECT_ATTEMPTS {
        match UnixStream::connect(socket).await {
            Ok(stream) => return Ok(stream),
            Err(_) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
    UnixStream::connect(socket).await
}
