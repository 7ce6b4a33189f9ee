//! Shortens text that comes from a lab, so that it fits in a picture.

/// Longer names and messages are truncated to this number of characters.
pub(super) const MAX_CHARS: usize = 300;

/// Limits the length of a name or a message.
pub fn truncated(text: &str) -> String {
    text.chars().take(MAX_CHARS).collect()
}

/// Shortens an ID as Docker's tables do.
pub fn short_id(id: &str) -> String {
    id.chars().take(12).collect()
}
