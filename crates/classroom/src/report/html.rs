//! Renders HTML that contains untrusted text. Templates escape all text. As a second line of defence, each web page has
//! a Content Security Policy that blocks injected scripts and network access.

use base64::Engine as _;
use maud::{DOCTYPE, Html, html};
use pulldown_cmark::{CowStr, Event, Options, Parser, Tag, TagEnd};
use sha2::{Digest, Sha256};

/// The stylesheet of all pages. It covers light and dark themes, narrow screens and printing.
const STYLE: &str = include_str!("page.css");

/// Escapes text for use in HTML content or quoted attributes.
pub fn escape(text: &str) -> String {
    render(html! { (text) }).replace('\'', "&#39;")
}

/// Escapes a message and renders the parts between backticks as `<code>`.
pub fn line(text: &str) -> String {
    render(message(text))
}

/// Like [`line()`], for use in a template.
pub(crate) fn message(text: &str) -> Html {
    let paired = text.matches('`').count().is_multiple_of(2);
    html! {
        @if paired {
            @for (at, part) in text.split('`').enumerate() {
                @if at % 2 == 1 { code { (part) } } @else { (part) }
            }
        } @else { (text) }
    }
}

/// Joins the parts with commas.
pub(crate) fn commas(parts: impl IntoIterator<Item = Html>) -> Html {
    html! { @for (at, part) in parts.into_iter().enumerate() { @if at > 0 { ", " } (part) } }
}

/// Returns the HTML as text. Control characters, which HTML forbids, are replaced.
pub(crate) fn render(markup: Html) -> String {
    markup.into_string().replace(|c: char| c.is_control() && !matches!(c, '\n' | '\t'), "\u{fffd}")
}

/// Builds a standalone page. `style`, `script` and `body` are inserted without escaping, so `style` and `script` must
/// be trusted and `body` must already be HTML.
pub fn page(title: &str, style: &str, script: &str, body: &str) -> String {
    document(title, style, script, body, "")
}

/// Like [`page`], but the page's script may send requests to the server that the page came from.
pub fn live_page(title: &str, style: &str, script: &str, body: &str) -> String {
    document(title, style, script, body, "connect-src 'self'; ")
}

fn document(title: &str, style: &str, script: &str, body: &str, extra_policy: &str) -> String {
    let allowed = match script {
        "" => "'none'".to_owned(),
        _ => format!("'sha256-{}'", base64::engine::general_purpose::STANDARD.encode(Sha256::digest(script))),
    };
    let policy = format!(
        "default-src 'none'; style-src 'unsafe-inline'; script-src {allowed}; {extra_policy}base-uri 'none'; form-action 'none'"
    );

    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta http-equiv="Content-Security-Policy" content=(policy);
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="referrer" content="no-referrer";
                title { (Html::from_already_escaped(escape(title))) }
                style { (Html::from_already_escaped_const(STYLE)) (Html::from_already_escaped(style.to_owned())) }
            }
            body {
                (Html::from_already_escaped(body.to_owned()))
                @if !script.is_empty() { script { (Html::from_already_escaped(script.to_owned())) } }
            }
        }
    };
    page.into_string() + "\n"
}

/// Renders Markdown as HTML. Embedded HTML is shown as text, and links are limited to HTTP(S) URLs and fragments.
pub fn from_markdown(markdown: &str) -> String {
    let events = Parser::new_ext(markdown, Options::ENABLE_TABLES).map(|event| match event {
        Event::Html(text) | Event::InlineHtml(text) => Event::Text(text),
        Event::Start(Tag::HtmlBlock) => Event::Start(Tag::Paragraph),
        Event::End(TagEnd::HtmlBlock) => Event::End(TagEnd::Paragraph),
        Event::Start(Tag::Link { link_type, dest_url, title, id }) => {
            Event::Start(Tag::Link { link_type, dest_url: safe_url(dest_url), title, id })
        }
        // Images become links, because pages must not load anything from the network.
        Event::Start(Tag::Image { link_type, dest_url, title, id }) => {
            Event::Start(Tag::Link { link_type, dest_url: safe_url(dest_url), title, id })
        }
        Event::End(TagEnd::Image) => Event::End(TagEnd::Link),
        other => other,
    });

    let mut out = String::new();
    pulldown_cmark::html::push_html(&mut out, events);
    out
}

fn safe_url(url: CowStr<'_>) -> CowStr<'_> {
    if ["https://", "http://", "#"].iter().any(|start| url.starts_with(start)) { url } else { "#".into() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_html_comes_out_of_markdown() {
        let html =
            from_markdown("<script>a</script>\n\nb <img src=x onerror=y> [c](javascript:d) ![e](f.png)\n\n`<i>`");
        for bad in ["<script", "<img", "javascript:", "<i>"] {
            assert!(!html.contains(bad), "{bad} in {html}");
        }
        assert!(html.contains("&lt;script&gt;"), "{html}");
    }

    #[test]
    fn escaped_text_cannot_break_out_of_an_attribute() {
        assert_eq!(escape("\"><script>'&\u{0}"), "&quot;&gt;&lt;script&gt;&#39;&amp;\u{fffd}");
    }
}
