//! `swarmlab serve`: the book in a browser, with its labs in the page.
//!
//! ```text
//!  page (page/*.js) --words--> workplace --> swarmlab's own commands, programs on nodes
//!       ^                                          |
//!       +---- board (parts), tapes (terminals) <---+--- keeper: looks at the lab while there are pages
//! ```
//!
//! [`server`] speaks HTTP and WebSocket and knows nothing of labs; [`workplace`] does what pages ask for; what they are shown is
//! decided by pure parts ([`Board`](lab_programs::Board), [`tape`], [`picture`]). Whether a step is done tells the same
//! [watcher](lab_learner::watcher) as for `swarmlab learn`.
//!
//! A book on the web has the same pages with a machine of their own: `page/machine.js` emulates it, `book/online` makes it, and this
//! program runs there too, at the other end of a [serial line](line).

mod files;
mod message;
pub mod online;
mod picture;
mod poller;
mod run_command;
mod scrollback;
mod serial;
mod server;
mod state;
mod terminals;

use std::path::Path;
use std::sync::Arc;

use tokio::net::TcpListener;

pub use files::Files;
use server::Served;
pub use state::Source;
use state::Workplace;

/// Where it listens unless another port is asked for.
pub const PORT: u16 = 7789;
/// Listens on this machine: at the port that is asked for, or at the first free one.
pub fn listen(port: Option<u16>) -> std::io::Result<TcpListener> {
    let listener = lab_runner::listener::here(port, PORT)?;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}

/// Serves a book and its labs below `key`, for ever. The listener's own port is part of the server's name.
pub async fn serve((listener, port): (TcpListener, u16), files: Files, source: Source, key: String) {
    let workplace = open(source);
    server::serve(listener, Arc::new(Served { files, workplace, key, port })).await;
}

/// Serves the one page at the other end of a serial line: that in which this whole machine is emulated.
pub async fn serve_line(line: &Path, source: Source) -> std::io::Result<()> {
    let line = serial::open(line)?;
    let workplace = open(source);
    serial::await_page(&line).await?;
    server::attend(line, &workplace).await;
    Ok(())
}

fn open(source: Source) -> Arc<Workplace> {
    let (poke, woken) = std::sync::mpsc::channel();
    let workplace = Workplace::new(source, poke);
    let kept = Arc::clone(&workplace);
    std::thread::spawn(move || poller::keep(&kept, &woken));
    workplace
}
