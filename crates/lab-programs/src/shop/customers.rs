//! The customers, `swarmlab/customers`. They order tea at a steady rate, and report what failed and what the shop has lost.

use std::collections::HashSet;
use std::process::ExitCode;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::order::{Basket, Order, OrderId};
use super::release::RELEASES;
use super::storefront::Receipt;
use super::visits::{Audit, MAX_VISITS, Outcome, Report, Visit, Visits};
use super::{CallError, Format, Response, StartError, call, pages};
use crate::server::{self, Request};
use crate::{lock, variable};

const VISITS: &str = "/var/lib/customers/visits.jsonl";
const MAX_ADDRESSES: usize = 16;
/// The range of `ORDERS_PER_SECOND`.
const RATES: std::ops::RangeInclusive<f64> = 0.1..=20.0;
/// How long a customer waits for the storefront.
const PATIENCE: Duration = Duration::from_secs(3);
/// How many order numbers fit into one request.
const IDS_PER_REQUEST: usize = 4000;

#[derive(Debug, PartialEq)]
pub(super) struct Settings {
    /// The storefront's addresses, as `HOST[:PORT]`.
    pub addresses: Vec<String>,
    /// The time between two orders, over all addresses.
    pub interval: Duration,
}

impl Settings {
    /// Parses the values of `SHOP` and `ORDERS_PER_SECOND`.
    pub fn parse(shop: Option<&str>, rate: Option<&str>) -> Result<Self, StartError> {
        let words = shop.unwrap_or("storefront").split([',', ' ']).filter(|word| !word.is_empty());
        let addresses: Vec<String> = words.map(|word| super::address("SHOP", word)).collect::<Result<_, _>>()?;
        if !(1..=MAX_ADDRESSES).contains(&addresses.len()) {
            return Err(StartError::Setting(format!("SHOP needs 1 to {MAX_ADDRESSES} addresses, separated by commas")));
        }

        let rate = rate.map_or(Some(1.0), |text| text.trim().parse().ok()).filter(|rate| RATES.contains(rate));
        let rate = rate.ok_or_else(|| {
            StartError::Setting(format!("ORDERS_PER_SECOND needs a number from {} to {}", RATES.start(), RATES.end()))
        })?;
        Ok(Self { addresses, interval: Duration::from_secs_f64(1.0 / rate) })
    }
}

pub(super) struct Customers {
    pub settings: Settings,
    pub visits: Mutex<Visits>,
}

pub(crate) fn main() -> ExitCode {
    crate::exit_code("customers", run())
}

fn run() -> Result<(), StartError> {
    server::stop_gracefully()?;
    let settings = Settings::parse(variable("SHOP").as_deref(), variable("ORDERS_PER_SECOND").as_deref())?;
    let visits = Mutex::new(Visits::open(VISITS.into(), MAX_VISITS)?);
    let customers = Arc::new(Customers { settings, visits });

    // With a thread for each address, one that hangs doesn't hold up the others.
    for index in 0..customers.settings.addresses.len() {
        let customers = customers.clone();
        std::thread::spawn(move || customers.keep_ordering(index));
    }
    Ok(super::serve("customers 1.0", |request| customers.route(request))?)
}

impl Customers {
    fn keep_ordering(&self, index: usize) {
        let Settings { addresses, interval } = &self.settings;
        let period = *interval * addresses.len() as u32;
        std::thread::sleep(*interval * index as u32);

        // Every version sells these.
        let teas = RELEASES[0].teas.iter().cycle().skip(index);
        for (&tea, quantity) in teas.zip([1, 2, 1, 3].into_iter().cycle()) {
            let began = Instant::now();
            self.visit(&addresses[index], Basket { tea, quantity });
            std::thread::sleep(period.saturating_sub(began.elapsed()));
        }
    }

    /// Places one order, and remembers the outcome.
    pub fn visit(&self, address: &str, basket: Basket) {
        let outcome = match call::<Receipt>(address, "/checkout", basket.to_form().as_bytes(), PATIENCE) {
            Ok(Receipt { order, version }) => {
                println!("{address}: confirmed order {order}");
                Outcome::Confirmed { order, version: version.chars().take(20).collect() }
            }
            Err(error) => {
                println!("{address}: checkout failed: {error}");
                Outcome::Failed { reason: error.to_string() }
            }
        };

        let visit = Visit { time: super::now(), address: address.to_owned(), outcome };
        if let Err(error) = lock(&self.visits).add(visit) {
            eprintln!("customers: {error}");
        }
    }

    pub fn route(&self, request: &Request) -> Response {
        match (request.head.method.as_str(), request.head.path()) {
            ("GET", "/health") => Response::line(200, "ok"),
            ("GET", "/status") => {
                let named = super::parameter(request.head.query().as_bytes(), "at");
                let addresses = named.map(|list| list.split(',').map(str::to_owned).collect::<Vec<_>>());
                let visits = lock(&self.visits);
                Response::json(
                    200,
                    &visits.status(addresses.as_ref().unwrap_or(&self.settings.addresses), super::now()),
                )
            }
            ("GET", "/") => {
                let since = super::parameter(request.head.query().as_bytes(), "since");
                let Ok(since) = since.map_or(Ok(0), |text| text.parse()) else {
                    return Response::line(400, "`since` needs the seconds since 1970, as `date +%s` prints them");
                };

                let report = self.report(since);
                match Format::of(request) {
                    Format::Html => Response::html(200, pages::report(&report)),
                    Format::Json => Response::json(200, &report),
                    Format::Text => Response::line(200, report),
                }
            }
            _ => Response::line(404, "not found; try /, /?since=SECONDS or /status"),
        }
    }

    fn report(&self, since: i64) -> Report {
        let visits = lock(&self.visits);
        let tally = visits.tally(&self.settings.addresses, since);
        let confirmed = visits.orders();
        drop(visits);

        // Begin at the address that is most likely to answer.
        let mut addresses: Vec<&String> = self.settings.addresses.iter().collect();
        addresses.sort_by_key(|address| tally.addresses.get(*address).map(|counts| counts.failed));
        let audit = audit(&addresses, &confirmed);
        Report { tally, audit }
    }
}

/// Asks the first address that answers which of the confirmed orders are missing.
fn audit(addresses: &[&String], confirmed: &[Order]) -> Audit {
    let mut audit_error = None;
    for address in addresses {
        match missing_at(address, confirmed) {
            Ok(missing) => return Audit::of(confirmed, &missing),
            Err(error) => audit_error = audit_error.or(Some(format!("{address}: {error}"))),
        }
    }
    Audit { audit_error, ..Audit::default() }
}

fn missing_at(address: &str, confirmed: &[Order]) -> Result<HashSet<OrderId>, CallError> {
    let mut missing = HashSet::new();
    // Even without orders, ask once: a shop that doesn't answer mustn't look like one that has lost nothing.
    for orders in confirmed.chunks(IDS_PER_REQUEST).chain(confirmed.is_empty().then_some(confirmed)) {
        let ids: Vec<OrderId> = orders.iter().map(|order| order.id).collect();
        let body = serde_json::to_vec(&ids).map_err(std::io::Error::from)?;
        missing.extend(call::<Vec<OrderId>>(address, "/missing", &body, PATIENCE)?);
    }
    Ok(missing)
}
