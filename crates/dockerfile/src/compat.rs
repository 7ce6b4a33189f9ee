//! Released functions whose errors are strings. Each one forwards to a successor with a typed error.

use crate::{Command, Settings, expand_word, parse_trigger};

/// Like [`expand_word`], but returns only the error's message.
pub fn expand(word: &str, escape: char, value: &dyn Fn(&str) -> Option<String>) -> Result<String, String> {
    expand_word(word, escape, value).map_err(|error| error.to_string())
}

/// Like [`parse_trigger`], but returns only the error's message.
pub fn trigger(text: &str) -> Result<Command, String> {
    parse_trigger(text).map_err(|error| error.to_string())
}

impl Settings {
    /// Like [`apply_command`](Self::apply_command), but returns only the error's message.
    pub fn apply(
        &mut self,
        command: &Command,
        escape: char,
        arguments: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Option<String>, String> {
        self.apply_command(command, escape, arguments).map_err(|error| error.to_string())
    }

    /// Like [`apply_change`](Self::apply_change), but returns only the error's message.
    pub fn change(&mut self, text: &str) -> Result<(), String> {
        self.apply_change(text).map_err(|error| error.to_string())
    }
}
