//! The order service, `swarmlab/orders`. It has no authentication, so only the storefront should be able to reach it.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::process::ExitCode;
use std::sync::Mutex;

use serde_json::json;

use super::order::{Basket, Order, OrderId};
use super::order_book::{BookError, OrderBook};
use super::{Response, StartError};
use crate::server::{self, Request};
use crate::{lock, variable};

const BOOK: &str = "/var/lib/orders/orders.jsonl";
const KEY_FILE: &str = "/run/secrets/orders_key";
const MAX_KEY_BYTES: u64 = 4096;
/// How many orders `GET /orders` lists.
const LISTED: usize = 20;

pub(crate) fn main() -> ExitCode {
    crate::exit_code("orders", run())
}

fn run() -> Result<(), StartError> {
    server::stop_gracefully()?;
    let (key, origin) = read_key(variable("ORDERS_KEY"), variable("ORDERS_KEY_FILE"))?;
    let mut book = OrderBook::open(BOOK.into(), key).map_err(|source| StartError::Opening { origin, source })?;
    println!("{BOOK} has {} orders", book.orders()?.len());

    let book = Mutex::new(book);
    let answer = |request: &Request| {
        route(&mut lock(&book), request).unwrap_or_else(|error| {
            eprintln!("orders: {error}");
            Response::refusal(500, error)
        })
    };
    Ok(super::serve("orders 1.0", answer)?)
}

/// Returns the key, exactly as it was given: as a `value`, in a `file`, or in the default secret. Also names that source.
pub(super) fn read_key(value: Option<String>, file: Option<String>) -> Result<(Vec<u8>, String), StartError> {
    let refuse = |reason: String| Err(StartError::Setting(reason));
    let path = match (value, &file) {
        (Some(_), Some(_)) => return refuse("both ORDERS_KEY and ORDERS_KEY_FILE are set; remove one".into()),
        (Some(value), None) => return Ok((value.into_bytes(), "the variable ORDERS_KEY".to_owned())),
        (None, file) => file.as_deref().unwrap_or(KEY_FILE),
    };

    match read_bounded(path) {
        Ok(key) if key.is_empty() || key.len() as u64 > MAX_KEY_BYTES => {
            refuse(format!("the key in {path} must have 1 to {MAX_KEY_BYTES} bytes"))
        }
        Ok(key) => Ok((key, path.to_owned())),
        Err(error) if error.kind() == ErrorKind::NotFound && file.is_none() => refuse(format!(
            "there is no key for the order book; provide it as {KEY_FILE}, or set ORDERS_KEY_FILE or ORDERS_KEY"
        )),
        Err(error) => refuse(format!("failed to read the key in {path}: {error}")),
    }
}

fn read_bounded(path: &str) -> io::Result<Vec<u8>> {
    let mut key = Vec::new();
    File::open(path)?.take(MAX_KEY_BYTES + 1).read_to_end(&mut key)?;
    Ok(key)
}

pub(super) fn route(book: &mut OrderBook, request: &Request) -> Result<Response, BookError> {
    let path = request.head.path();
    Ok(match (request.head.method.as_str(), path) {
        ("GET", "/health") => book.orders().map(|_| Response::line(200, "ok"))?,
        ("GET", "/" | "/orders") => {
            let mut latest: Vec<&Order> = book.orders()?.values().collect();
            let count = latest.len();
            latest.sort_unstable_by_key(|order| std::cmp::Reverse(order.time));
            latest.truncate(LISTED);
            Response::json(200, &json!({ "count": count, "latest": latest }))
        }
        ("GET", _) if path.starts_with("/orders/") => {
            let id = path["/orders/".len()..].parse::<OrderId>().ok();
            let orders = book.orders()?;
            let order = id.and_then(|id| orders.get(&id));
            order.map_or_else(|| Response::refusal(404, "no such order"), |order| Response::json(200, order))
        }
        ("POST", "/orders") => match Basket::from_form(&request.body) {
            Ok(basket) => Response::json(201, &book.add(basket, super::now())?),
            Err(error) => Response::refusal(400, error),
        },
        ("POST", "/missing") => match serde_json::from_slice::<Vec<OrderId>>(&request.body) {
            Ok(mut ids) => {
                let orders = book.orders()?;
                ids.retain(|id| !orders.contains_key(id));
                Response::json(200, &ids)
            }
            Err(error) => Response::refusal(400, format!("expected a list of order numbers: {error}")),
        },
        (method, _) => Response::refusal(404, format!("no route for {method} {path}")),
    })
}
