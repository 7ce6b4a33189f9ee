//! Renders a block quote that starts with an SVG image as a figure, with the rest of the quote as its caption.
//!
//! The drawing is inlined, because only then does `currentColor` follow the reader's theme.

use std::path::Path;

use maud::{Html, html};
use pulldown_cmark::{Event, Parser, Tag};

use super::render::{hide_from_markdown, inline, splice, unquoted};
use crate::content::Content;
use crate::paths::stays_inside;

/// Returns a page with its figures as HTML. `directory` holds the page, and is relative to the book's root.
pub(super) fn render(page: &str, directory: &Path, content: &Content) -> String {
    let events = Parser::new(page).into_offset_iter();
    let quotes = events.filter(|(event, _)| matches!(event, Event::Start(Tag::BlockQuote(_))));
    let figures = quotes.filter_map(|(_, range)| Some((range.clone(), figure(&page[range], directory, content)?)));
    splice(page, figures.collect())
}

/// Returns `None` for a quote that mdBook should render. `swarmlab book check` then reports a missing image.
fn figure(quote: &str, directory: &Path, content: &Content) -> Option<String> {
    let text = unquoted(quote);
    let (label, rest) = text.strip_prefix("![")?.split_once("](")?;
    let (path, caption) =
        rest.split_once(')').filter(|(path, _)| path.ends_with(".svg") && stays_inside(path.as_ref()))?;

    let file = content.text(directory.join(path).to_str()?).ok()?;
    let drawing = file.strip_prefix("<svg ").filter(|drawing| drawing.contains("currentColor"))?;
    // A style sheet is for showing the file on its own.
    let lines: Vec<&str> =
        drawing.lines().filter(|line| !(line.starts_with("<style>") && line.ends_with("</style>"))).collect();

    let (step, highlight) = recorded(path, content).unzip();
    let figure = html! {
        figure.diagram.lab-watch[step.is_some()] data-step=[step] data-highlight=[highlight] {
            (Html::from_already_escaped_const("<svg role=\"img\" aria-label=\"")) (label)
            (Html::from_already_escaped_const("\" ")) (Html::from_already_escaped(lines.join(" ")))
            figcaption { (inline(caption)) }
        }
    };
    Some(hide_from_markdown(figure) + "\n")
}

/// Returns the step of a figure that `swarmlab record` has drawn, and what it highlights, as JSON.
fn recorded<'p>(path: &'p str, content: &Content) -> Option<(&'p str, String)> {
    let (lab, step) = path.strip_circumfix("figures/", ".svg")?.split_once('/')?;
    let picture: toml::Table = content.picture(lab).ok()??.parse().ok()?;
    let mut figures = picture.get("figure")?.as_array()?.iter();
    let figure = figures.find(|figure| figure.get("step").and_then(toml::Value::as_str) == Some(step))?;
    Some((step, serde_json::to_string(figure.get("highlight")?).ok()?))
}
