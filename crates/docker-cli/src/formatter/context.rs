//! Formats contexts for `docker context ls`.

use super::list::Kind;
use super::{ellipsis, row};
use crate::spec::json::text;
use serde_json::{Value, json};

/// The layout of `docker context ls`.
pub const LIST: Kind = Kind {
    headers: &[
        ("Name", "NAME"),
        ("Description", "DESCRIPTION"),
        ("DockerEndpoint", "DOCKER ENDPOINT"),
        ("Error", "ERROR"),
        ("Current", ""),
    ],
    table: "{{.Name}}{{if .Current}} *{{end}}\t{{.Description}}\t{{.DockerEndpoint}}\t{{.Error}}",
    type_name: "*formatter.clientContextContext",
    raw: None,
};

/// The maximum width of the `ERROR` column.
const MAX_ERROR_WIDTH: usize = 45;

/// Converts a context, or the error from loading it, to a list row.
pub fn list_row(name: &str, is_current: bool, context: &Result<Value, String>) -> Value {
    let found = context.as_ref().unwrap_or(&Value::Null);
    row([
        ("Name", json!(name)),
        ("Current", json!(is_current)),
        ("Description", json!(text(&found["Metadata"], "Description"))),
        ("DockerEndpoint", json!(text(&found["Endpoints"]["docker"], "Host"))),
        ("Error", json!(context.as_ref().err().map(|error| ellipsis(error, MAX_ERROR_WIDTH)).unwrap_or_default())),
    ])
}
