//! The order service's file. Every order in it is sealed with the service's key.
//!
//! The seal makes the key matter: a service with another key can't open the book, and an order that was edited by hand is refused.

use std::collections::HashMap;
use std::path::PathBuf;

use ring::hmac;
use serde::{Deserialize, Serialize};

use super::ledger::{Ledger, LedgerError, Position};
use super::order::{Basket, Order, OrderId};

/// The most orders in a book. They take 75 MB on the disk.
const MAX_ORDERS: usize = 500_000;

#[derive(Debug, thiserror::Error)]
pub(super) enum BookError {
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    #[error("{}: line {line} was sealed with another key, or has been edited", .path.display())]
    WrongSeal { path: PathBuf, line: usize },
    #[error("{}: line {line} was sealed with another key; the two differ only in a newline at the end", .path.display())]
    Newline { path: PathBuf, line: usize },
    #[error("the order book is full, with {MAX_ORDERS} orders")]
    Full,
    #[error("failed to choose an order number: {0}")]
    Random(#[source] std::io::Error),
}

#[derive(Serialize, Deserialize)]
struct Entry {
    #[serde(flatten)]
    order: Order,
    seal: String,
}

/// The orders in a file. Every method first reads what other processes have added.
pub(super) struct OrderBook {
    path: PathBuf,
    key: Vec<u8>,
    position: Position,
    orders: HashMap<OrderId, Order>,
}

impl OrderBook {
    /// Opens the book, or starts an empty one.
    pub fn open(path: PathBuf, key: Vec<u8>) -> Result<Self, BookError> {
        let mut book = Self { path, key, position: Position::default(), orders: HashMap::new() };
        book.orders()?;
        Ok(book)
    }

    pub fn orders(&mut self) -> Result<&HashMap<OrderId, Order>, BookError> {
        self.catch_up()?;
        Ok(&self.orders)
    }

    /// Adds an order, and returns it once it's on the disk. `time` is in seconds since the Unix epoch.
    pub fn add(&mut self, basket: Basket, time: i64) -> Result<Order, BookError> {
        let id = OrderId::random().map_err(BookError::Random)?;
        let order = Order { id, tea: basket.tea, quantity: basket.quantity, time };
        let entry = Entry { order, seal: seal(&self.key, &order) };

        let mut ledger = self.catch_up()?;
        if ledger.lines() >= MAX_ORDERS {
            return Err(BookError::Full);
        }
        ledger.commit(&entry)?;

        self.orders.insert(id, order);
        Ok(order)
    }

    fn catch_up(&mut self) -> Result<Ledger<'_>, BookError> {
        let Self { path, key, position, orders } = self;
        let mut ledger = Ledger::open(path, position)?;
        if ledger.lines() == 0 {
            orders.clear();
        }

        ledger.read(|entry: Entry, line| {
            if line > MAX_ORDERS {
                return Err(BookError::Full);
            }
            if entry.seal != seal(key, &entry.order) {
                let path = path.clone();
                let similar = [key.trim_ascii_end().to_vec(), [key.as_slice(), b"\n"].concat()];
                let is_newline = similar.iter().any(|key| entry.seal == seal(key, &entry.order));
                return Err(if is_newline {
                    BookError::Newline { path, line }
                } else {
                    BookError::WrongSeal { path, line }
                });
            }
            orders.insert(entry.order.id, entry.order);
            Ok(())
        })?;
        Ok(ledger)
    }
}

fn seal(key: &[u8], order: &Order) -> String {
    let text = format!("{} {} {} {}", order.id, order.tea.listing().key, order.quantity, order.time);
    hex::encode(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()))
}
