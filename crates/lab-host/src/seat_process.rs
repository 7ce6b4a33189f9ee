//! A running seat, as the host sees it.

use std::fs::File;
use std::io;
use std::process::Stdio;

use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::watch;

use lab_learner::hosted::{self, Orders, Settings, Status};
use lab_sandbox::seat::Seat;

/// The file in a seat's directory that gets its errors.
pub const LOG: &str = "seat.log";
/// A log that is longer than this starts again with the seat.
const MAX_LOG_BYTES: u64 = 1 << 20;

/// The handle of a seat. Dropping it makes the seat stop its lab and exit.
pub struct SeatProcess {
    orders: watch::Sender<Orders>,
}

/// What a seat does.
pub enum Event {
    Said(Status),
    /// It has exited, by its own choice or not.
    Exited {
        has_failed: bool,
    },
}

impl SeatProcess {
    /// Starts a seat, which calls `on_event` from a task of its own.
    #[allow(clippy::disallowed_methods, reason = "writes only in a seat's directory")]
    pub fn start(seat: &Seat, settings: &Settings, on_event: impl Fn(Event) + Send + 'static) -> io::Result<Self> {
        let log = File::options().create(true).append(true).open(seat.dir.join(LOG))?;
        if log.metadata()?.len() > MAX_LOG_BYTES {
            log.set_len(0)?;
        }

        let mut command = Command::from(seat.command());
        command.arg(hosted::MODE).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log);
        // Ctrl-C is for the host, which then closes the seats in order.
        let mut child = command.process_group(0).spawn()?;

        let (orders, ordered) = watch::channel(Orders::default());
        let input = child.stdin.take().ok_or(io::ErrorKind::BrokenPipe)?;
        tokio::spawn(send(input, json!(settings).to_string(), ordered));
        tokio::spawn(receive(child, on_event));
        Ok(Self { orders })
    }

    /// Sends orders. A seat that is behind gets only the latest.
    pub fn order(&self, orders: Orders) {
        self.orders.send_replace(orders);
    }
}

async fn send(mut input: ChildStdin, settings: String, mut orders: watch::Receiver<Orders>) -> io::Result<()> {
    input.write_all(format!("{settings}\n").as_bytes()).await?;
    while orders.changed().await.is_ok() {
        let line = format!("{}\n", json!(*orders.borrow_and_update()));
        input.write_all(line.as_bytes()).await?;
    }
    Ok(())
}

async fn receive(mut child: Child, on_event: impl Fn(Event)) {
    if let Some(output) = child.stdout.take() {
        let mut lines = BufReader::new(output).lines();
        while let Ok(Some(line)) = lines.next_line().await {
            serde_json::from_str(&line).into_iter().for_each(|status| on_event(Event::Said(status)));
        }
    }
    let has_failed = !child.wait().await.is_ok_and(|status| status.success());
    on_event(Event::Exited { has_failed });
}
