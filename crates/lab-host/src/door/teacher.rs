//! The teacher's page and its buttons. The caller has checked the key.

use hyper::body::Incoming;
use hyper::{Method, Request, StatusCode};

use super::{Door, json, page, redirect, typed};
use crate::pages::teacher as view;
use lab_learner::progress_file::student::now;
use lab_web::site::{Answer, text};

impl Door {
    pub(super) async fn teacher(&self, request: &Request<Incoming>, path: &[&str]) -> Answer {
        match *request.method() {
            Method::GET => self.show(request, path),
            Method::POST if self.change(path) => self.saved(text(StatusCode::OK, "")).await,
            _ => text(StatusCode::NOT_FOUND, "Page not found.\n"),
        }
    }

    fn show(&self, request: &Request<Incoming>, path: &[&str]) -> Answer {
        let host = &self.host;
        let mut state = host.lock();
        state.saved.room.mark_silent(now());
        let room = &state.saved.room;

        match path {
            [] => redirect(&format!("/{}/", state.saved.key)),
            [""] => page(view::dashboard(host, &state)),
            ["changes"] => {
                let since = request.uri().query().and_then(|query| query.strip_prefix("since=")?.parse().ok());
                let mut changes = room.changes(since.unwrap_or(0), now());
                view::parts(host, &state).into_iter().for_each(|(id, html)| changes["parts"][id] = html.into());
                json(&changes)
            }
            ["class.json"] => {
                let mut document = room.document(now());
                document["seats"] = view::seats_document(host, &state);
                json(&document)
            }
            ["links"] => page(view::cards(host, &state)),
            ["links.csv"] => typed("text/csv; charset=utf-8", view::links_table(host, &state)),
            _ => text(StatusCode::NOT_FOUND, "Page not found.\n"),
        }
    }

    /// Does what a button asks for. Returns `false` if there is no such button.
    fn change(&self, path: &[&str]) -> bool {
        let host = &self.host;
        let is_exam = host.material.exam.is_some();
        match path {
            ["helped", number] => return number.parse().is_ok_and(|number| host.lock().saved.room.helped(number)),
            ["revoke", seat] => return seat.parse().is_ok_and(|seat| host.revoke(seat).is_ok()),
            ["start"] if is_exam => host.lock().saved.timer.start(),
            ["debriefs"] if is_exam => host.lock().saved.has_debriefs = true,
            _ => return false,
        }
        true
    }
}
