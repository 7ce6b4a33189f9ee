//! Sanitizes untrusted names for display.

use super::limits;

/// The maximum number of combining marks (such as accents) per letter. Some languages need two, and a taller stack of
/// marks would overlap adjacent lines of text.
const MAX_COMBINING_MARKS: usize = 2;

/// Returns a single-line, length-limited name without invisible or bidirectional characters, or `None` if nothing is
/// left.
pub fn clean(typed: &str) -> Option<String> {
    let mut name = String::new();
    let mut count = 0;
    let mut marks = 0;

    // Ignore the rest of the input, so that a huge name costs no more than a normal one.
    for c in typed.chars().take(limits::NAME * 8) {
        let c = if c.is_whitespace() || c.is_control() { ' ' } else { c };
        marks = if is_mark(c) { marks + 1 } else { 0 };
        let is_extra_space = c == ' ' && (name.is_empty() || name.ends_with(' '));
        if is_hidden(c) || marks > MAX_COMBINING_MARKS || is_extra_space {
            continue;
        }

        if count == limits::NAME {
            name.truncate(name.trim_end().len());
            name.push('…');
            break;
        }
        name.push(c);
        count += 1;
    }

    name.truncate(name.trim_end().len());
    name.chars().any(|c| !is_mark(c) && !c.is_whitespace()).then_some(name)
}

/// Returns whether `c` is a combining mark.
fn is_mark(c: char) -> bool {
    matches!(c, '\u{300}'..='\u{36f}' | '\u{483}'..='\u{489}' | '\u{1ab0}'..='\u{1aff}' | '\u{1dc0}'..='\u{1dff}'
        | '\u{20d0}'..='\u{20ff}' | '\u{fe00}'..='\u{fe0f}' | '\u{fe20}'..='\u{fe2f}')
}

/// Returns whether `c` is zero-width, changes the text direction, or is a blank filler character.
fn is_hidden(c: char) -> bool {
    matches!(c, '\u{ad}' | '\u{61c}' | '\u{115f}' | '\u{1160}' | '\u{180e}' | '\u{200b}' | '\u{200e}' | '\u{200f}'
        | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{2800}' | '\u{3164}' | '\u{feff}' | '\u{ffa0}'
        | '\u{fff0}'..='\u{fffb}' | '\u{e0000}'..='\u{e0fff}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_keep_their_letters_and_lose_invisible_characters() {
        let long = "x".repeat(1 << 20);
        let cut = format!("{}…", "x".repeat(limits::NAME));
        for (typed, shown) in [
            ("  Ada \t Lovelace\n", Some("Ada Lovelace")),
            ("Zoë Müller", Some("Zoë Müller")),
            ("Nguye\u{302}\u{303}n", Some("Nguye\u{302}\u{303}n")),
            ("李小龙", Some("李小龙")),
            ("\u{202e}evil\u{1b}[31m", Some("evil [31m")),
            ("a\u{301}\u{301}\u{301}\u{301}\u{301}", Some("a\u{301}\u{301}")),
            (long.as_str(), Some(cut.as_str())),
            ("", None),
            (" \u{200b}\u{3164}\u{301} ", None),
        ] {
            assert_eq!(clean(typed).as_deref(), shown, "{:?}", typed.chars().take(40).collect::<String>());
        }
    }
}
