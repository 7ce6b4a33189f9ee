//! Converts a response to typed objects, whichever engine has sent it.

use serde::de::value::{MapDeserializer, SeqDeserializer};
use serde::de::{DeserializeOwned, Deserializer, IntoDeserializer, Visitor};
use serde_json::Value;

/// Converts a response, and truncates its texts to `max_chars`.
pub(super) fn parse<T: DeserializeOwned>(value: &Value, max_chars: usize) -> serde_json::Result<T> {
    T::deserialize(Sanitized { value, max_chars })
}

/// Reads a value with its text truncated, and without the nulls that Docker sends for empty lists.
#[derive(Clone, Copy)]
struct Sanitized<'v> {
    value: &'v Value,
    max_chars: usize,
}

impl<'v> Deserializer<'v> for Sanitized<'v> {
    type Error = serde_json::Error;

    fn deserialize_any<V: Visitor<'v>>(self, visitor: V) -> serde_json::Result<V::Value> {
        let child = |value| Self { value, ..self };
        match self.value {
            Value::Object(fields) => {
                let present = fields.iter().filter(|(_, field)| !field.is_null());
                visitor.visit_map(MapDeserializer::new(present.map(|(name, field)| (name.as_str(), child(field)))))
            }
            Value::Array(items) => visitor.visit_seq(SeqDeserializer::new(items.iter().map(child))),
            Value::String(text) if text.len() > self.max_chars => {
                visitor.visit_string(text.chars().take(self.max_chars).collect())
            }
            Value::String(text) => visitor.visit_str(text),
            Value::Number(number) => number.deserialize_any(visitor),
            Value::Bool(flag) => visitor.visit_bool(*flag),
            Value::Null => visitor.visit_unit(),
        }
    }

    fn deserialize_option<V: Visitor<'v>>(self, visitor: V) -> serde_json::Result<V::Value> {
        visitor.visit_some(self)
    }

    fn deserialize_ignored_any<V: Visitor<'v>>(self, visitor: V) -> serde_json::Result<V::Value> {
        visitor.visit_unit()
    }

    serde::forward_to_deserialize_any! {
        <V: Visitor<'v>>
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct newtype_struct seq tuple
        tuple_struct map struct enum identifier
    }
}

impl<'v> IntoDeserializer<'v, serde_json::Error> for Sanitized<'v> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}
