//! Presses keys, and operates a page without the mouse.

use serde_json::{Value, json};

use super::{Browser, Engine};

/// More tab stops than the longest chapter has.
const MAX_PRESSES: usize = 1500;
/// Each key's name, its code in WebDriver and its virtual key code.
const NAMED_KEYS: [(&str, char, u32); 11] = [
    ("Tab", '\u{e004}', 9),
    ("Enter", '\u{e006}', 13),
    ("Shift", '\u{e008}', 16),
    ("Control", '\u{e009}', 17),
    ("Alt", '\u{e00a}', 18),
    ("Escape", '\u{e00c}', 27),
    ("End", '\u{e010}', 35),
    ("ArrowLeft", '\u{e012}', 37),
    ("ArrowUp", '\u{e013}', 38),
    ("ArrowRight", '\u{e014}', 39),
    ("Backspace", '\u{e003}', 8),
];

/// A function that returns the keys that take the focus closer to an element, as the page advertises them.
const NEXT_KEYS: &str = "(target) => {
    const focus = document.activeElement;
    const share = (part) => focus.closest(part) === target.closest(part);
    const tab = focus.compareDocumentPosition(target) & Node.DOCUMENT_POSITION_FOLLOWING ? 'Tab' : 'Shift+Tab';
    if (target.contains(focus)) return [];
    if (!share('.wb') && !target.closest('dialog, .wb-errors')) return ['Alt+l'];
    if (focus.role === 'tab' && share('[role=tablist]')) return ['ArrowRight'];
    return focus.closest('.cm-editor') ? ['Escape', tab] : [tab];
}";

fn named_key(key: &str) -> Option<(&'static str, char, u32)> {
    NAMED_KEYS.into_iter().find(|(name, ..)| *name == key)
}

impl Browser {
    /// Presses a key with its modifiers, such as `Shift+Tab`.
    pub fn press(&mut self, chord: &str) {
        let keys: Vec<&str> = if chord == "+" { vec![chord] } else { chord.split('+').collect() };
        if self.engine == Engine::Chromium { self.press_in_chromium(&keys) } else { self.press_with_webdriver(&keys) }
    }

    fn press_with_webdriver(&mut self, keys: &[&str]) {
        let values = keys.iter().map(|key| match named_key(key) {
            Some((_, webdriver_code, _)) => webdriver_code.to_string(),
            None => (*key).to_owned(),
        });
        let down = values.clone().map(|value| json!({ "type": "keyDown", "value": value }));
        let up = values.rev().map(|value| json!({ "type": "keyUp", "value": value }));
        self.perform("key", down.chain(up).collect());
    }

    fn press_in_chromium(&mut self, keys: &[&str]) {
        let (key, held) = keys.split_last().unwrap();
        let bits = [("Alt", 1), ("Control", 2), ("Shift", 8)];
        let modifiers: u32 = bits.iter().filter(|(name, _)| held.contains(name)).map(|(_, bit)| bit).sum();

        // A key may type text, act through its virtual key code, or both.
        let (text, code) = match named_key(key) {
            Some(("Enter", _, code)) => ("\r", code),
            Some((_, _, code)) => ("", code),
            None if held.is_empty() => (*key, 0),
            None => ("", key.as_bytes()[0].to_ascii_uppercase().into()),
        };
        for (kind, text) in [("keyDown", text), ("keyUp", "")] {
            let event = json!({ "type": kind, "key": key, "text": text, "windowsVirtualKeyCode": code, "modifiers": modifiers });
            self.call("Input.dispatchKeyEvent", event);
        }
    }

    /// Types text into the focused element.
    pub fn types(&mut self, text: &str) {
        text.chars().for_each(|key| self.press(&key.to_string().replace('\n', "Enter")));
    }

    /// Inserts text into the focused element. In Chromium this is one event, which is much faster than typing.
    pub fn inserts(&mut self, text: &str) {
        if self.engine != Engine::Chromium {
            return self.types(text);
        }
        self.call("Input.insertText", json!({ "text": text }));
    }

    /// Pastes text into the editor, which would indent typed lines.
    pub fn pastes(&mut self, text: &str) {
        let event = "new Event('paste', { bubbles: true, cancelable: true })";
        let clipboard = format!("{{ clipboardData: {{ getData: () => {} }} }}", Value::from(text));
        self.value(&format!("document.activeElement.dispatchEvent(Object.assign({event}, {clipboard}))"));
    }

    /// Does what a click on the element would, with the keyboard.
    pub(super) fn activate(&mut self, selector: &str) {
        for _ in 0..MAX_PRESSES {
            let keys = self.value(&format!("({NEXT_KEYS})(document.querySelector({selector:?}))"));
            let keys: Vec<&str> = keys.as_array().unwrap().iter().filter_map(Value::as_str).collect();
            keys.iter().for_each(|key| self.press(key));

            if keys.is_empty() {
                if self.value("document.activeElement.matches('a, button, summary')") == true {
                    self.press("Enter");
                }
                return;
            }
        }
        panic!(
            "the keyboard can't reach {selector} from {}",
            self.value("document.activeElement.outerHTML.slice(0, 300)")
        );
    }
}
