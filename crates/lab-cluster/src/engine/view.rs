//! The view of the nodes that a process's checks, watchers and picture share.
//!
//! Every read asks the node, so the view is never out of date, on any engine. But an object is parsed only when its JSON has
//! changed, and all readers get the same copy.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use hyper::body::Bytes;
use serde_json::Value;

use super::api::{self, ApiError};

/// The most responses that are kept, and the most bytes of JSON beyond the latest one.
const MAX_RESPONSES: usize = 256;
const MAX_BYTES: usize = 2 << 20;
/// The length of the prefix by which an item of a list is looked up. An object's JSON starts with its ID.
const KEY_BYTES: usize = 32;

/// The responses by socket and API path, the most recently read first.
static RESPONSES: Mutex<VecDeque<(PathBuf, String, Parsed)>> = Mutex::new(VecDeque::new());

/// Returns a node's current response to `GET path`, or `null` if it isn't JSON.
pub async fn get(socket: &Path, path: &str, timeout: Duration) -> Result<Arc<Value>, ApiError> {
    let body = api::get_bytes(socket, path, timeout).await?;

    let mut responses = RESPONSES.lock().unwrap_or_else(PoisonError::into_inner);
    let known = responses.iter().position(|known| known.1 == path && known.0.as_os_str() == socket.as_os_str());
    let before = known.and_then(|index| responses.remove(index)).map(|(.., parsed)| parsed);
    let parsed = before.unwrap_or_default().update(body);
    let value = Arc::clone(&parsed.value);

    let mut bytes = 0;
    responses.truncate(MAX_RESPONSES - 1);
    responses.retain(|(.., other)| {
        bytes += other.body.len();
        bytes <= MAX_BYTES
    });
    responses.push_front((socket.to_owned(), path.to_owned(), parsed));
    Ok(value)
}

/// Like [`get`], but blocks.
pub fn read(socket: &Path, path: &str, timeout: Duration) -> Result<Arc<Value>, ApiError> {
    api::block_on(get(socket, path, timeout))
}

/// A response and its JSON.
#[derive(Default)]
struct Parsed {
    body: Bytes,
    value: Arc<Value>,
    /// For a list of objects, where each is in `body`.
    items: Vec<Range<usize>>,
}

impl Parsed {
    fn update(self, body: Bytes) -> Self {
        if body == self.body {
            return self;
        }

        let whole = || (serde_json::from_slice(&body).unwrap_or(Value::Null), Vec::new());
        let (value, items) = self.update_list(&body).unwrap_or_else(whole);
        Self { body, value: Arc::new(value), items }
    }

    /// Parses the objects that are new, and reuses the others. Returns `None` unless `body` is a compact list of objects.
    fn update_list(mut self, body: &[u8]) -> Option<(Value, Vec<Range<usize>>)> {
        let texts = self.items.iter().map(|range| &self.body[range.clone()]).enumerate();
        let mut known: BTreeMap<_, _> = texts.map(|(index, text)| (text.get(..KEY_BYTES), (index, text))).collect();

        let mut values = Vec::new();
        let mut items = Vec::new();
        let mut rest = body.strip_prefix(b"[")?;
        while rest.starts_with(b"{") {
            let (value, length) = match known.remove(&rest.get(..KEY_BYTES)) {
                Some((index, text)) if rest.starts_with(text) => {
                    (Arc::make_mut(&mut self.value)[index].take(), text.len())
                }
                _ => parse_first(rest)?,
            };
            let start = body.len() - rest.len();
            values.push(value);
            items.push(start..start + length);

            match &rest[length..] {
                [b',', more @ ..] => rest = more,
                b"]" | b"]\n" => return Some((Value::Array(values), items)),
                _ => break,
            }
        }
        None
    }
}

/// Returns the value with which `text` starts, and its length in bytes.
fn parse_first(text: &[u8]) -> Option<(Value, usize)> {
    let mut values = serde_json::Deserializer::from_slice(text).into_iter();
    let first = values.next()?.ok()?;
    Some((first, values.byte_offset()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    const ITEM: &str = r#"\{"ID":"[ab]x{30}","n":[12]\}|\{\}"#;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(76), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn the_view_equals_a_fresh_parse_and_earlier_copies_never_change(
            lists in prop::collection::vec((prop::collection::vec(ITEM, 0..5), r"\]\n?|[ ,1\]]{0,3}"), 8),
        ) {
            let mut parsed = Parsed::default();
            let mut copies = Vec::new();
            for (items, end) in lists {
                let body = format!("[{}{end}", items.join(","));
                parsed = parsed.update(body.clone().into());
                copies.push((Arc::clone(&parsed.value), serde_json::from_str(&body).unwrap_or(Value::Null)));
            }
            for (copy, fresh) in copies {
                prop_assert_eq!(&*copy, &fresh);
            }
        }
    }

    #[test]
    fn an_unchanged_object_is_not_parsed_again() {
        let list = |first: u8| Bytes::from(format!(r#"[{{"ID":"{first:x<30}"}},{{"ID":"{:x<30}"}}]"#, 9));
        let address = |parsed: &Parsed| parsed.value[1]["ID"].as_str().map(str::as_ptr);

        let before = Parsed::default().update(list(1));
        let kept_at = address(&before);
        assert!(kept_at.is_some());
        assert_eq!(address(&before.update(list(2))), kept_at);
    }
}
