//! The web interface of `swarmlab serve`: the book in a browser, with its labs embedded in the pages.
//!
//! ```text
//! page --requests--> swarmlab subcommands, programs on nodes
//!   ^                    |
//!   +------ board <------+-- poller, watchers, picture (while pages are connected)
//! ```
//!
//! `server` handles HTTP and WebSocket and knows nothing about labs. `requests` carries out what pages ask for, and the
//! [`Board`](lab_programs::Board) holds what they show. Steps are evaluated by the same [watcher](lab_learner::watcher) as in
//! `swarmlab learn`.
//!
//! The front end, in `page`, consists of ES modules that need no build step. `state.js` holds its one state, which includes
//! a copy of the board, and each directory renders a part of the page from it: `workbench` the frame, `terminal`, `editor`
//! and `picture` its panes, `text` the additions to the book's own markup, `homework` a handout, and `practice` an
//! incident. `seat.js` adds what a hosted class needs. `marking` is the teacher's page, which shares the connection, the controls and the terminal.
//!
//! The online book has the same pages, but runs the lab in an emulated machine. `page/online` runs and saves
//! it, and `book/online` builds the image. This program runs inside that machine and talks to the page over a
//! [serial line](serve_line).
//!
//! In a hosted class, each student has a [`seat`] that runs the same workbench.
//!
//! This crate is internal to the `swarmlab` binary and has no stable API.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod course;
mod files;
mod homework;
mod hosts;
mod latest;
pub mod marking;
mod message;
pub mod online;
mod picture;
mod picture_request;
mod poller;
mod ports;
mod practice;
mod prompt;
mod requests;
mod run_command;
mod scrollback;
pub mod seat;
mod seat_state;
mod serial;
mod server;
pub mod site;
mod stack_file;
mod state;
mod terminals;
mod watchers;

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use lab_learner::hosted::Visitor;
use tokio::net::TcpListener;

pub use files::Files;
pub use hosts::AllowedHosts;
pub use picture::{Figures, check as check_picture};
pub use ports::{is_own_origin, token as ports_token};
use server::Served;
use state::AppState;
pub use state::Source;
pub use web_libraries::check as check_libraries;

/// The default port.
pub const PORT: u16 = 7789;
/// Listens on `address`, on `port` or else on the first free port.
pub fn listen(address: IpAddr, port: Option<u16>) -> std::io::Result<TcpListener> {
    let listener = lab_runner::listener::bind(address, port, PORT)?;
    listener.set_nonblocking(true)?;
    TcpListener::from_std(listener)
}

/// Serves a book and its labs under the path `/KEY/`, forever.
pub async fn serve(listener: TcpListener, hosts: AllowedHosts, files: Files, source: Source, key: String) {
    let app = open(source, None);
    server::serve(listener, Arc::new(Served::new(files, app, key, hosts))).await;
}

/// Serves the lab over a serial line instead of a socket. This is for the online book, where the only client is the
/// browser page that emulates this machine.
pub async fn serve_line(line: &Path, source: Source) -> std::io::Result<()> {
    let line = serial::open(line)?;
    let app = open(source, None);
    serial::await_page(&line).await?;
    server::serve_page(line, &app, &picture::PictureThread::spawn(&app), None, Visitor::Student).await;
    Ok(())
}

fn open(source: Source, seat: Option<seat_state::Seat>) -> Arc<AppState> {
    let (wake_poller, woken) = std::sync::mpsc::channel();
    let app = AppState::new(source, seat, wake_poller);
    let polled = Arc::clone(&app);
    std::thread::spawn(move || poller::run(&polled, &woken));
    app
}
