//! Recovers a sheet that was pasted into a course system's text field, which is downloaded as HTML.

/// Returns the sheet in a page's only preformatted block. Elsewhere, an editor changes spaces and line breaks, and with them
/// the commands.
pub(super) fn sheet_in(page: &[u8]) -> Option<String> {
    let (_, rest) = str::from_utf8(page).ok()?.split_once("<pre")?;
    let (block, after) = rest.split_once('>')?.1.split_once("</pre>")?;

    let tags = [("<code>", ""), ("</code>", ""), ("<br>", "\n"), ("<br />", "\n")];
    let text = tags.iter().fold(block.to_owned(), |text, (tag, plain)| text.replace(tag, plain));
    if text.contains('<') || !text.contains("{step=") || after.contains("{step=") {
        return None;
    }

    let mut parts = text.split('&');
    let mut sheet = parts.next()?.to_owned();
    for part in parts {
        let (entity, rest) = part.split_once(';')?;
        sheet.push(character(entity)?);
        sheet.push_str(rest);
    }
    Some(sheet)
}

fn character(entity: &str) -> Option<char> {
    match entity {
        "lt" => Some('<'),
        "gt" => Some('>'),
        "amp" => Some('&'),
        "quot" => Some('"'),
        "nbsp" => Some(' '),
        _ => char::from_u32(entity.strip_prefix('#')?.parse().ok()?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_text_that_can_be_restored_exactly_is_a_sheet() {
        let sheet = sheet_in(b"<pre class=\"x\">{step=a}<br>a &amp;&amp; b &gt; &#39;c&#39;</pre>");
        assert_eq!(sheet.as_deref(), Some("{step=a}\na && b > 'c'"));
        for page in ["<p>{step=a}</p>", "<pre>{step=a} &ndash;d</pre>", "<pre>{step=a}</pre><pre>{step=b}</pre>"] {
            assert_eq!(sheet_in(page.as_bytes()), None, "{page}");
        }
    }
}
