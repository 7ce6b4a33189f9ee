//! A plain static web server on loopback: no compression, no validators and no special headers.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

/// A directory that is being served.
#[derive(Default)]
pub struct Site {
    /// The URL of the directory, with a final slash.
    pub address: String,
    /// Whether connections are dropped without an answer.
    pub is_offline: AtomicBool,
    /// Whether the next download of a machine's image is cut off halfway.
    pub cuts_image: AtomicBool,
    /// Whether a request for a machine's image is never answered.
    pub stalls_image: AtomicBool,
    /// Whether every answer has status 503.
    pub is_failing: AtomicBool,
    /// Whether `/x.html` redirects to `/x`, and `/index.html` to `/`.
    pub hides_html: AtomicBool,
    sent: AtomicUsize,
    root: PathBuf,
}

impl Site {
    /// Serves `root` until the process exits.
    pub fn serve(root: &Path) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = format!("http://{}/", listener.local_addr().unwrap());
        let site = Arc::new(Self { address, root: root.to_owned(), ..Self::default() });

        let served = Arc::clone(&site);
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let served = Arc::clone(&served);
                std::thread::spawn(move || served.answer(client));
            }
        });
        site
    }

    /// Returns the number of bytes that were sent since the last call.
    pub fn take_sent(&self) -> usize {
        self.sent.swap(0, SeqCst)
    }

    /// Serves one file. Errors are ignored, because a browser may disconnect early.
    fn answer(&self, mut client: TcpStream) -> Option<()> {
        let mut head = BufReader::new(client.try_clone().ok()?).lines();
        let request_line = head.next()?.ok()?;
        if self.is_offline.load(SeqCst) {
            return None;
        }
        // Read all headers, or closing the socket would reset the connection.
        head.take_while(|line| line.as_ref().is_ok_and(|line| !line.is_empty())).for_each(drop);

        let url_path = request_line.split([' ', '?']).nth(1)?;
        if self.stalls_image.load(SeqCst) && url_path.contains("/machine/image-") {
            return std::io::copy(&mut client, &mut std::io::sink()).ok().map(drop);
        }
        if let Some(head) = self.failure_or_redirect(url_path) {
            return write!(client, "HTTP/1.1 {head}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n").ok();
        }

        let mut path = self.root.join(url_path.trim_start_matches('/'));
        if path.is_dir() {
            path.push("index.html");
        } else if self.hides_html.load(SeqCst) && path.extension().is_none() {
            path.set_extension("html");
        }
        let (status, body) = std::fs::read(&path).map_or(("404 Not Found", Vec::new()), |body| ("200 OK", body));
        let extension = path.extension().and_then(|extension| extension.to_str()).unwrap_or_default();
        let kind = content_type(extension);

        // `cuts_image` makes the next download of a `.zst` file break off halfway.
        let size = body.len();
        let bytes_to_send = if extension == "zst" && self.cuts_image.swap(false, SeqCst) { size / 2 } else { size };
        self.sent.fetch_add(bytes_to_send, SeqCst);
        write!(
            client,
            "HTTP/1.1 {status}\r\nContent-Type: {kind}\r\nContent-Length: {size}\r\nConnection: close\r\n\r\n"
        )
        .ok()?;
        client.write_all(&body[..bytes_to_send]).ok()
    }

    /// Returns the status and headers of an answer that has no file.
    fn failure_or_redirect(&self, url_path: &str) -> Option<String> {
        if self.is_failing.load(SeqCst) {
            return Some("503 Service Unavailable".to_owned());
        }
        let page = url_path.strip_suffix(".html").filter(|_| self.hides_html.load(SeqCst))?;
        Some(format!("308 Permanent Redirect\r\nLocation: {}", page.trim_end_matches("index")))
    }
}

fn content_type(extension: &str) -> &'static str {
    match extension {
        "html" => "text/html",
        "js" | "mjs" => "text/javascript",
        "css" => "text/css",
        "svg" => "image/svg+xml",
        _ => "application/octet-stream",
    }
}
