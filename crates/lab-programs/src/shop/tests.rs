//! Tests the shop's three parts over loopback. `tests/e2e/shop.rs` runs them in a swarm.
#![allow(clippy::unwrap_used)]

use std::fs;
use std::io::Write;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Mutex;

use proptest::prelude::*;
use serde_json::{Value, json};

use super::customers::{Customers, Settings};
use super::order::{Basket, BasketError, OrderId, Tea};
use super::order_book::OrderBook;
use super::release::{RELEASES, Task};
use super::storefront::Storefront;
use super::visits::{Outcome, Visit, Visits};
use super::*;
use crate::lock;

const ASSAM: Basket = Basket { tea: Tea::Assam, quantity: 2 };
/// Files in format version 1. The key of the order book is `tea`.
const ORDERS_1: &str = include_str!("fixtures/orders.jsonl");
const VISITS_1: &str = include_str!("fixtures/visits.jsonl");

fn book(directory: &Path, key: &str) -> Result<OrderBook, String> {
    OrderBook::open(directory.join("orders.jsonl"), key.into()).map_err(|error| error.to_string())
}

/// Serves `route` until the tests end, and returns its address.
fn listen(route: impl Fn(&Request) -> Response + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || listener.incoming().for_each(|stream| drop(answer(&stream.unwrap(), &route))));
    address
}

fn order_service(directory: &Path) -> String {
    let book = Mutex::new(book(directory, "tea").unwrap());
    listen(move |request| orders::route(&mut lock(&book), request).unwrap())
}

fn storefront(release: usize, orders: &str) -> String {
    let task = Task { hostname: "<b>".into(), slot: Some("2".into()), node: Some("worker1".into()) };
    let storefront = Storefront { release: RELEASES[release], task, orders: orders.into() };
    listen(move |request| storefront.route(request))
}

fn customers(directory: &Path, addresses: &[&str]) -> Customers {
    let settings = Settings::parse(Some(&addresses.join(",")), None).unwrap();
    Customers { settings, visits: Mutex::new(Visits::open(directory.join("visits.jsonl"), 100).unwrap()) }
}

fn report(customers: &Customers, query: &str) -> Value {
    let mut request = Request::default();
    request.head.method = "GET".into();
    request.head.target = format!("/?format=json&{query}");
    serde_json::from_str(&customers.route(&request).body).unwrap()
}

fn send(address: &str, target: &str, accept: &str, form: &str) -> (u16, String) {
    let method = if form.is_empty() { "GET" } else { "POST" };
    let request = ClientRequest { method, target, headers: &[format!("Accept: {accept}")], body: form.as_bytes() };
    let (status, body) = fetch::send(Server::Host(address), request, Duration::from_secs(60)).unwrap();
    (status, String::from_utf8(body).unwrap())
}

#[test]
fn a_confirmed_order_can_be_looked_up() {
    let directory = tempfile::tempdir().unwrap();
    let shop = storefront(0, &order_service(directory.path()));

    let (status, receipt) = send(&shop, "/checkout", "*/*", "tea=Sencha&quantity=3");
    assert_eq!(status, 201);
    let (order, rest) = receipt.strip_prefix("Confirmed order ").unwrap().split_once(": ").unwrap();
    assert_eq!(rest, "3 x Sencha\nversion: 1.0\nserved by: <b>, slot 2, on worker1\n");

    assert_eq!(send(&shop, &format!("/orders/{order}"), "*/*", ""), (200, receipt.clone()));
    assert_eq!(send(&shop, "/orders/0123456789", "*/*", "").0, 404);
    let (_, page) = send(&shop, &format!("/orders/{order}"), "text/html", "");
    assert!(page.contains("€18.60") && page.contains("&lt;b&gt;, slot 2"), "{page}");
}

#[test]
fn the_bad_release_is_healthy_but_fails_every_checkout() {
    let directory = tempfile::tempdir().unwrap();
    let orders = order_service(directory.path());
    let [first, second, third] = [0, 1, 2].map(|release| storefront(release, &orders));

    assert_eq!(send(&first, "/checkout", "*/*", "tea=rooibos").0, 400);
    assert_eq!(send(&second, "/checkout", "*/*", "tea=rooibos").0, 201);
    assert_eq!(send(&third, "/health", "*/*", "").0, 200);
    let (status, text) = send(&third, "/checkout", "*/*", "tea=rooibos");
    assert!(status == 502 && text.contains("status 404: no route for POST /v2/orders"), "{text}");
}

#[test]
fn customers_count_failures_and_find_lost_orders_after_their_own_restart() {
    let directory = tempfile::tempdir().unwrap();
    let orders = order_service(directory.path());
    let [good, bad] = [1, 2].map(|release| storefront(release, &orders));
    let before = customers(directory.path(), &[&good, &bad]);
    [&good, &good, &bad].into_iter().for_each(|address| before.visit(address, ASSAM));
    assert_eq!(report(&before, "")["missing"], 0);

    fs::remove_file(directory.path().join("orders.jsonl")).unwrap();
    let after = customers(directory.path(), &[&good, &bad]);
    after.visit(&good, ASSAM);

    let all = report(&after, "");
    assert_eq!([&all["confirmed"], &all["failed"], &all["missing"]], [3, 1, 2]);
    assert_eq!(all["addresses"][&bad], json!({ "confirmed": 0, "failed": 1 }));
    assert_eq!(all["versions"], json!({ "2.0": 3 }));
    let later = report(&after, &format!("since={}", now() + 60));
    assert_eq!([&later["confirmed"], &later["failed"], &later["missing"]], [0, 0, 2], "`since` hides no loss");
}

#[test]
fn a_server_that_is_no_shop_confirms_nothing_and_proves_nothing() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("visits.jsonl"), VISITS_1).unwrap();
    let impostor = listen(|_| Response::line(200, "ok"));
    let customers = customers(directory.path(), &[&impostor]);
    customers.visit(&impostor, ASSAM);

    let report = report(&customers, "");
    assert_eq!([&report["confirmed"], &report["failed"]], [1, 2]);
    assert_eq!(report["missing"], Value::Null);
    assert_eq!(report["audit_error"], format!("{impostor}: the answer isn't from a tea shop"));
}

#[test]
fn a_book_opens_only_with_its_key_and_unedited() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("orders.jsonl");
    let refusal = |text: &str, key| {
        fs::write(&path, text).unwrap();
        let error = book(directory.path(), key).err().unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), text);
        error
    };

    assert!(refusal(ORDERS_1, "coffee").contains("line 1 was sealed with another key"));
    assert!(refusal(ORDERS_1, "tea\n").contains("differ only in a newline"));
    assert!(refusal(&ORDERS_1.replace("oolong", "assam"), "tea").contains("line 2 was sealed"));
    assert!(refusal(&format!("{ORDERS_1}mine\n"), "tea").contains("line 3 is damaged"));
    assert!(refusal(&"x".repeat(10_000), "tea").contains("line 1 is damaged"));
    assert!(refusal("{\"format_version\":2}\n", "tea").contains("newer swarmlab"));

    fs::write(&path, ORDERS_1.replace('\n', "\r\n\r\n")).unwrap();
    assert_eq!(book(directory.path(), "tea").unwrap().orders().unwrap().len(), 2);
}

#[test]
fn two_tasks_share_a_book_and_an_unfinished_write_is_replaced() {
    let directory = tempfile::tempdir().unwrap();
    let [mut old, mut new] = [(); 2].map(|()| book(directory.path(), "tea").unwrap());
    let first = old.add(ASSAM, 1).unwrap();
    let mut file = fs::File::options().append(true).open(directory.path().join("orders.jsonl")).unwrap();
    file.write_all(&[b'{'; 500]).unwrap();
    let second = new.add(ASSAM, 2).unwrap();

    for mut book in [old, new, book(directory.path(), "tea").unwrap()] {
        assert_eq!(book.orders().unwrap(), &[(first.id, first), (second.id, second)].into());
    }
}

#[test]
fn customers_remember_their_latest_visits_in_bounded_files() {
    let directory = tempfile::tempdir().unwrap();
    let open = || Visits::open(directory.path().join("visits.jsonl"), 4).unwrap();
    let mut visits = open();
    for time in 0..10 {
        visits.add(Visit { time, address: "shop".into(), outcome: Outcome::Failed { reason: "shut".into() } }).unwrap();
    }

    let times = |visits: &Visits| Vec::from_iter(visits.tally(&[], 0).failures.iter().map(|failure| failure.time));
    assert_eq!([times(&visits), times(&open())], [[9, 8, 7, 6]; 2]);
    let files = fs::read_dir(directory.path()).unwrap().map(|file| fs::read_to_string(file.unwrap().path()).unwrap());
    assert_eq!(files.map(|text| text.lines().count()).sum::<usize>(), 6);
}

#[test]
fn wrong_settings_are_named() {
    let refusal = |shop, rate| Settings::parse(shop, rate).unwrap_err().to_string();
    assert!(refusal(Some("shop:http"), None).starts_with("SHOP has \"shop:http\""));
    assert!(refusal(Some("https://shop"), None).starts_with("SHOP has"));
    assert!(refusal(Some(","), None).starts_with("SHOP needs"));
    for rate in ["0", "NaN", "1e9", "fast"] {
        assert_eq!(refusal(None, Some(rate)), "ORDERS_PER_SECOND needs a number from 0.1 to 20");
    }
    assert_eq!(Settings::parse(Some("http://a:80/, b"), Some("4")).unwrap().addresses, ["a:80", "b"]);

    let key = |value: Option<&str>, file: &str| orders::read_key(value.map(Into::into), Some(file.into())).unwrap_err();
    assert!(key(Some("tea"), "/dev/null").to_string().starts_with("both"));
    assert!(key(None, "/dev/null").to_string().contains("1 to 4096 bytes"));
    assert!(key(None, "/dev/zero").to_string().contains("1 to 4096 bytes"));
    assert_eq!(Basket::from_form(b"tea=assam&quantity=0"), Err(BasketError::Quantity));
    assert_eq!(Basket::from_form(b"tea=coffee"), Err(BasketError::UnknownTea));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn forms_and_numbers_round_trip(form in "(tea=(assam|x)|quantity=-?[0-9]{1,3}|&|%.{0,2}){0,6}", number in "[+0-9a-fé]{9,11}") {
        if let Ok(basket) = Basket::from_form(form.as_bytes()) {
            prop_assert_eq!(Basket::from_form(basket.to_form().as_bytes()), Ok(basket));
        }
        if let Ok(id) = number.parse::<OrderId>() {
            prop_assert_eq!(id.to_string(), number.to_uppercase());
        }
    }
}
