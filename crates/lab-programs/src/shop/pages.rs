//! The shop's HTML. Each page is a single response without scripts, so all of it comes from the task that it names.

use maud::{DOCTYPE, Html, html};

use super::order::{MAX_QUANTITY, Order, Tea};
use super::release::{Release, Task};
use super::visits::{Report, clock};

const STYLE: &str = include_str!("shop.css");

pub(super) fn menu(release: &Release, task: &Task) -> Html {
    let content = html! {
        h1 { (release.motto) }
        ul.teas { @for tea in release.teas { (offer(*tea)) } }
    };
    shop_page(release, task, "Teas", &content)
}

fn offer(tea: Tea) -> Html {
    let listing = tea.listing();
    html! {
        li.card.(listing.key) {
            (cup())
            div.about {
                h2 { (listing.name) }
                p { (listing.taste) }
                p.price { (price(listing.cents)) " " small { "for 100 g" } }
            }
            form method="post" action="/checkout" {
                input type="hidden" name="tea" value=(listing.key);
                input type="number" name="quantity" value="1" min="1" max=(MAX_QUANTITY) required
                    aria-label={ "Packets of " (listing.name) };
                button aria-label={ "Order " (listing.name) } { "Order" }
            }
        }
    }
}

pub(super) fn receipt(release: &Release, task: &Task, order: &Order) -> Html {
    let listing = order.tea.listing();
    let content = html! {
        section.card.notice.(listing.key) {
            (cup())
            h1 { "Thank you. Your order is confirmed." }
            p { (order.quantity) " × " (listing.name) ", " (price(listing.cents * u32::from(order.quantity))) }
            p { "Order number " a href={ "/orders/" (order.id) } { code { (order.id) } } }
            a.button href="/" { "Back to the shop" }
        }
    };
    shop_page(release, task, "Your order", &content)
}

pub(super) fn failure(release: &Release, task: &Task, title: &str, reason: &str) -> Html {
    let content = html! {
        section.card.notice.spilt {
            (cup())
            h1 { (title) }
            p { code { (reason) } }
            a.button href="/" { "Back to the shop" }
        }
    };
    shop_page(release, task, title, &content)
}

fn shop_page(release: &Release, task: &Task, title: &str, content: &Html) -> Html {
    let body = html! {
        header {
            a.brand href="/" { "The Tea Shop" }
            span.version { "version " (release.version) }
            span.task { "served by " code { (task) } }
        }
        main { (content) }
    };
    page(&format!("{title} · The Tea Shop"), release.theme, &body)
}

pub(super) fn report(Report { tally, audit }: &Report) -> Html {
    let missing = audit.missing.map_or("?".into(), |missing| missing.to_string());
    let body = html! {
        header {
            span.brand { "The Tea Shop's customers" }
            a.task href="" { "Refresh" }
        }
        main {
            h1 { "Orders" }
            ul.figures {
                li.card { strong { (tally.total.confirmed) } " confirmed" }
                li.card.bad[tally.total.failed > 0] { strong { (tally.total.failed) } " failed at the checkout" }
                li.card.bad[audit.missing != Some(0)] { strong { (missing) } " confirmed, but missing" }
            }
            @if let Some(error) = &audit.audit_error {
                p { "The shop couldn't be asked for its orders: " code { (error) } }
            }

            (table("Addresses", ["Address", "Confirmed", "Failed"], tally.addresses.iter().map(|(address, counts)| {
                [address.clone(), counts.confirmed.to_string(), counts.failed.to_string()]
            })))
            (table("Latest missing orders", ["Confirmed at", "Number", "Tea"], audit.missing_orders.iter().map(|order| {
                [clock(order.time), order.id.to_string(), format!("{} × {}", order.quantity, order.tea.listing().name)]
            })))
            (table("Latest failures", ["Time", "Address", "Reason"], tally.failures.iter().map(|failure| {
                [clock(failure.time), failure.address.clone(), failure.reason.clone()]
            })))
        }
    };
    page("Customers", "report", &body)
}

/// Returns a titled table, or nothing if there are no rows.
fn table(title: &str, columns: [&str; 3], rows: impl ExactSizeIterator<Item = [String; 3]>) -> Html {
    html! {
        @if rows.len() > 0 {
            h2 { (title) }
            table.card {
                thead { tr { @for column in columns { th scope="col" { (column) } } } }
                tbody { @for row in rows { tr { @for cell in row { td { (cell) } } } } }
            }
        }
    }
}

fn page(title: &str, theme: &str, body: &Html) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) }
                // A request for an icon would take every second turn of the load balancer.
                link rel="icon" href="data:,";
                style { (Html::from_already_escaped_const(STYLE)) }
            }
            body class=(theme) { (body) }
        }
    }
}

fn cup() -> Html {
    html! {
        svg.cup viewBox="0 0 120 100" aria-hidden="true" {
            path.steam d="M44 26c-7-8 6-11 0-20M58 26c-7-8 6-11 0-20M72 26c-7-8 6-11 0-20" {}
            ellipse.china cx="58" cy="86" rx="46" ry="8" {}
            path.handle d="M91 49c22-6 20 24-7 22" {}
            path.china d="M22 42c0 28 14 43 36 43s36-15 36-43" {}
            ellipse.china cx="58" cy="42" rx="36" ry="9" {}
            ellipse.liquor cx="58" cy="43" rx="30" ry="5.5" {}
        }
    }
}

fn price(cents: u32) -> String {
    format!("€{}.{:02}", cents / 100, cents % 100)
}
