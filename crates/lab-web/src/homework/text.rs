//! Renders a handout's Markdown as HTML that can't run a script or load anything.

use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

/// A relative link would point into this server, so only these are kept.
const SCHEMES: [&str; 3] = ["https://", "http://", "mailto:"];

/// Renders paragraphs, lists, tables and code. HTML is shown as text, and an image becomes a link.
pub fn block(markdown: &str) -> String {
    render(Parser::new_ext(markdown, Options::ENABLE_TABLES | Options::ENABLE_STRIKETHROUGH))
}

/// Renders one sentence, without a paragraph around it.
pub fn inline(markdown: &str) -> String {
    render(
        Parser::new(markdown)
            .filter(|event| !matches!(event, Event::Start(Tag::Paragraph) | Event::End(TagEnd::Paragraph))),
    )
}

fn render<'t>(events: impl Iterator<Item = Event<'t>>) -> String {
    let mut open_links = Vec::new();
    let mut html = String::new();
    pulldown_cmark::html::push_html(&mut html, events.filter_map(|event| sanitize(event, &mut open_links)));
    html
}

/// `open_links` records, for each link that hasn't ended, whether it was kept.
fn sanitize<'t>(event: Event<'t>, open_links: &mut Vec<bool>) -> Option<Event<'t>> {
    match event {
        Event::Html(text) | Event::InlineHtml(text) => Some(Event::Text(text)),
        Event::Start(Tag::HtmlBlock) => Some(Event::Start(Tag::Paragraph)),
        Event::End(TagEnd::HtmlBlock) => Some(Event::End(TagEnd::Paragraph)),
        Event::Start(Tag::Link { link_type, dest_url, title, id } | Tag::Image { link_type, dest_url, title, id }) => {
            let is_safe = SCHEMES.iter().any(|scheme| dest_url.starts_with(scheme));
            open_links.push(is_safe);
            is_safe.then_some(Event::Start(Tag::Link { link_type, dest_url, title, id }))
        }
        Event::End(TagEnd::Link | TagEnd::Image) => open_links.pop()?.then_some(Event::End(TagEnd::Link)),
        other => Some(other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markdown_is_rendered_and_html_stays_text() {
        assert_eq!(inline("Run `a<b>` on <NODE>."), "Run <code>a&lt;b&gt;</code> on &lt;NODE&gt;.");
        assert_eq!(
            inline("[a](javascript:alert(1)) ![b](https://example.org/b)"),
            r#"a <a href="https://example.org/b">b</a>"#
        );
        assert_eq!(block("<script>alert(1)</script>"), "<p>&lt;script&gt;alert(1)&lt;/script&gt;</p>\n");
    }

    #[test]
    fn no_text_yields_an_active_element_or_attribute() {
        let pieces = [
            "<script>",
            "<img src=x onerror=f()>",
            "<javascript:f()>",
            "[",
            "![",
            "](",
            "javascript:f()",
            "https://a/",
            ")",
            "\"",
            " onclick=f() ",
            "```",
            "`",
            "\n",
            "\n\n",
            "<!--",
            ">",
            "<",
            "[r]: data:x\n",
            "[r]",
            "&#106;",
            "|a|\n|-|\n",
            "# ",
        ];
        let allowed = regex::Regex::new(
            r#"</?(p|a|pre|code|blockquote|h\d|br /|table|thead|tbody|t[rhd])( (href="https://|title="|class="language-)[^"<>]*")*>"#,
        )
        .expect("a valid pattern");

        let mut random = fastrand::Rng::with_seed(1);
        for _ in 0..3000 {
            let markdown: String = (0..10).map(|_| pieces[random.usize(..pieces.len())]).collect();
            let html = block(&markdown) + &inline(&markdown);
            assert!(!allowed.replace_all(&html, "").contains('<'), "{markdown:?} gives {html}");
        }
    }
}
