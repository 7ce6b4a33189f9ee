//! The storefront, `swarmlab/storefront`. It keeps nothing, and passes every order to the order service.

use std::process::ExitCode;
use std::time::Duration;

use serde::Deserialize;
use serde_json::json;

use super::order::{Basket, Order, OrderId};
use super::release::{RELEASES, Release, Task};
use super::{CallError, Format, Response, StartError, call, pages};
use crate::server::{self, Request};
use crate::variable;

/// How long to wait for the order service. Customers wait longer, so that they learn the reason.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The part of a checkout's JSON that customers read.
#[derive(Deserialize)]
pub(super) struct Receipt {
    pub order: Order,
    pub version: String,
}

pub(super) struct Storefront {
    pub release: Release,
    pub task: Task,
    /// The order service's `HOST[:PORT]`.
    pub orders: String,
}

pub(crate) fn main(args: &[String]) -> ExitCode {
    crate::exit_code("storefront", run(args))
}

fn run(args: &[String]) -> Result<(), StartError> {
    let release = RELEASES.into_iter().find(|release| args == ["--version", release.version]);
    let release = release.ok_or_else(|| {
        StartError::Setting(format!("unexpected arguments {args:?}; run the image without a command of your own"))
    })?;
    let hostname = nix::unistd::gethostname().unwrap_or_default().to_string_lossy().into_owned();
    let task = Task { hostname, slot: variable("SWARMLAB_TASK_SLOT"), node: variable("SWARMLAB_NODE") };
    let orders = super::address("ORDERS", &variable("ORDERS").unwrap_or_else(|| "orders".into()))?;

    server::stop_gracefully()?;
    let storefront = Storefront { release, task, orders };
    Ok(super::serve(&format!("storefront {}", release.version), |request| storefront.route(request))?)
}

impl Storefront {
    pub fn route(&self, request: &Request) -> Response {
        let format = Format::of(request);
        let path = request.head.path();
        match (request.head.method.as_str(), path) {
            ("GET", "/") => self.menu(format),
            ("GET", "/health") => Response::line(200, "ok"),
            ("POST", "/checkout") => self.checkout(format, &request.body),
            ("GET", _) if path.starts_with("/orders/") => self.look_up(format, &path["/orders/".len()..]),
            ("POST", "/missing") => match call::<Vec<OrderId>>(&self.orders, "/missing", &request.body, TIMEOUT) {
                Ok(missing) => Response::json(200, &missing),
                Err(error) => self.upstream_failure(Format::Json, "Lookup failed", &error),
            },
            _ => self.failure(format, 404, "Not found", "try GET /, POST /checkout or GET /orders/NUMBER"),
        }
    }

    fn menu(&self, format: Format) -> Response {
        let teas: Vec<&str> = self.release.teas.iter().map(|tea| tea.listing().key).collect();
        match format {
            Format::Html => Response::html(200, pages::menu(&self.release, &self.task)),
            Format::Json => {
                Response::json(200, &json!({ "version": self.release.version, "task": self.task, "teas": teas }))
            }
            Format::Text => self.signed(200, &format!("The Tea Shop\nteas: {}", teas.join(" "))),
        }
    }

    fn checkout(&self, format: Format, form: &[u8]) -> Response {
        let basket = match Basket::from_form(form) {
            Ok(basket) if self.release.teas.contains(&basket.tea) => basket,
            Ok(_) => return self.failure(format, 400, "Checkout failed", "this version doesn't sell that tea"),
            Err(error) => return self.failure(format, 400, "Checkout failed", &error.to_string()),
        };

        match call(&self.orders, self.release.orders_path, basket.to_form().as_bytes(), TIMEOUT) {
            Ok(order) => self.receipt(format, 201, &order),
            Err(error) => self.upstream_failure(format, "Checkout failed", &error),
        }
    }

    fn look_up(&self, format: Format, number: &str) -> Response {
        let id = match number.parse::<OrderId>() {
            Ok(id) => id,
            Err(error) => return self.failure(format, 404, "Not found", &error.to_string()),
        };

        match call(&self.orders, &format!("/orders/{id}"), b"", TIMEOUT) {
            Ok(order) => self.receipt(format, 200, &order),
            Err(CallError::Refused { status: 404, .. }) => {
                self.failure(format, 404, "Not found", &format!("the order service has no order {id}"))
            }
            Err(error) => self.upstream_failure(format, "Lookup failed", &error),
        }
    }

    fn receipt(&self, format: Format, status: u16, order: &Order) -> Response {
        match format {
            Format::Html => Response::html(status, pages::receipt(&self.release, &self.task, order)),
            Format::Json => {
                Response::json(status, &json!({ "version": self.release.version, "task": self.task, "order": order }))
            }
            Format::Text => self.signed(status, &format!("Confirmed order {order}")),
        }
    }

    fn upstream_failure(&self, format: Format, title: &str, error: &CallError) -> Response {
        let reason = format!("the order service ({}): {error}", self.orders);
        eprintln!("storefront: {reason}");
        self.failure(format, 502, title, &reason)
    }

    fn failure(&self, format: Format, status: u16, title: &str, reason: &str) -> Response {
        match format {
            Format::Html => Response::html(status, pages::failure(&self.release, &self.task, title, reason)),
            Format::Json => Response::refusal(status, reason),
            Format::Text => self.signed(status, &format!("{title}: {reason}")),
        }
    }

    /// Ends a text with the version and the task.
    fn signed(&self, status: u16, text: &str) -> Response {
        Response::line(status, format!("{text}\nversion: {}\nserved by: {}", self.release.version, self.task))
    }
}
