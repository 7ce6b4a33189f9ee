//! The first page, at which the students of a class without a roster get their links.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::PoisonError;
use std::time::{Duration, Instant};

use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};

use super::{Door, cookie, json, normalized, page, set_cookie};
use crate::links::Link;
use crate::pages;
use lab_runner::digest;
use lab_web::site::{Answer, text};

/// The most attempts to join from one address in a [`PERIOD`], right or wrong. A whole class may share the address.
const MAX_ATTEMPTS: u32 = 100;
const PERIOD: Duration = Duration::from_secs(60);
const MAX_FORM_BYTES: usize = 2048;
const FORM_TIMEOUT: Duration = Duration::from_secs(10);
/// The cookie with which the first page leads a student back to their seat.
const SEAT: &str = "seat";

/// The recent attempts to join.
#[derive(Default)]
pub struct Attempts {
    since: Option<Instant>,
    by_address: BTreeMap<IpAddr, u32>,
}

impl Attempts {
    fn allows(&mut self, from: IpAddr) -> bool {
        if self.since.is_none_or(|since| since.elapsed() >= PERIOD) {
            *self = Self { since: Some(Instant::now()), by_address: BTreeMap::new() };
        }
        let count = self.by_address.entry(from).or_default();
        *count = count.saturating_add(1);
        *count <= MAX_ATTEMPTS
    }
}

impl Door {
    pub(super) async fn joining(&self, request: Request<Incoming>, from: IpAddr) -> Answer {
        if !self.host.material.students.is_empty() {
            return text(StatusCode::NOT_FOUND, "Open the personal link that your teacher gave you.\n");
        }
        if request.method() != Method::POST {
            let state = self.host.lock();
            let own = cookie(&request, SEAT).and_then(|key| match state.links.find(key)? {
                Link::Workbench(seat, _) => Some((key, state.saved.members[seat].student.shown())),
                _ => None,
            });
            return page(pages::student::joining(&self.host.material.plan.title, own));
        }

        if !self.guesses.lock().unwrap_or_else(PoisonError::into_inner).allows(from) {
            return text(StatusCode::TOO_MANY_REQUESTS, "There have been too many attempts. Wait for a minute.");
        }
        let body = tokio::time::timeout(FORM_TIMEOUT, Limited::new(request.into_body(), MAX_FORM_BYTES).collect());
        let Ok(Ok(body)) = body.await else { return text(StatusCode::PAYLOAD_TOO_LARGE, "That is too long.") };
        let body = body.to_bytes();
        let fields = BTreeMap::from_iter(form_urlencoded::parse(&body));
        let field = |name: &str| fields.get(name).map_or("", |value| value.as_ref());

        if digest::key(&[normalized(field("code")).as_bytes()])
            != digest::key(&[self.host.lock().saved.code.as_bytes()])
        {
            return text(StatusCode::FORBIDDEN, "That isn't this class's code. Check it for typos.");
        }
        let Some(name) = classroom::room::clean(field("name")) else {
            return text(StatusCode::BAD_REQUEST, "Enter your name, so that your teacher knows who you are.");
        };
        let Ok(Some(key)) = self.host.join(name) else {
            return text(StatusCode::SERVICE_UNAVAILABLE, "The class has no seat left.");
        };

        let mut answer = json(&serde_json::json!({ "link": format!("/{key}") }));
        set_cookie(&mut answer, SEAT, &key, "/");
        self.saved(answer).await
    }
}
