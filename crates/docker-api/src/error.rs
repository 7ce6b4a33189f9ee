//! The error body of the Engine API. Each route chooses its own status code.

use serde::{Deserialize, Serialize};

/// The JSON body of every response with status 400 or above.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ErrorBody {
    /// The error message shown to the user.
    pub message: String,
}

impl ErrorBody {
    /// Creates an error body with the given message.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into() }
    }

    /// Serializes the body as one line of JSON followed by a newline.
    pub fn to_json(&self) -> String {
        let mut json = serde_json::json!({ "message": self.message }).to_string();
        json.push('\n');
        json
    }

    /// Parses an error response. If the body is plain text, as sent by proxies and old engines, the whole text becomes
    /// the message.
    pub fn parse(body: &[u8]) -> Self {
        serde_json::from_slice(body).unwrap_or_else(|_| {
            let text = String::from_utf8_lossy(body);
            Self::new(text.trim())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_survives_the_round_trip() {
        let body = ErrorBody::new("no such \"thing\"");
        assert_eq!(body.to_json(), "{\"message\":\"no such \\\"thing\\\"\"}\n");
        assert_eq!(ErrorBody::parse(body.to_json().as_bytes()), body);
    }

    #[test]
    fn plain_text_is_used_as_the_message() {
        assert_eq!(ErrorBody::parse(b"404 page not found\n").message, "404 page not found");
    }
}
