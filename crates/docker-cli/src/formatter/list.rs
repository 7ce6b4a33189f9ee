//! Renders lists: the default tables, `-q`, and `--format` with `table`, `json` or a template.

use super::tabwriter::{LIST, align};
use go_template::print::{go_json, go_json_escaped};
use go_template::{Absent, Template};
use serde_json::{Map, Value};

/// The columns and default formats of a list.
#[derive(Debug, Clone, Copy)]
pub struct Kind {
    /// Pairs of template field name and column header.
    pub headers: &'static [(&'static str, &'static str)],
    /// The template of the default table, without the `table` prefix.
    pub table: &'static str,
    /// The Go type name of a row, used in error messages.
    pub type_name: &'static str,
    /// The two templates for `--format raw`. The first template applies if `-q` is given, and the second applies
    /// otherwise.
    pub raw: Option<(&'static str, &'static str)>,
}

/// Renders the rows of a list. An empty `format` selects the default table.
pub fn render(kind: Kind, format: &str, quiet: bool, rows: &[Value]) -> Result<String, String> {
    let format = expand_format(&kind, format, quiet);
    if matches!(format.as_str(), "json" | "{{json .}}") {
        let line = |row| go_json_escaped(&go_json(&sorted(row))) + "\n";
        return Ok(rows.iter().map(line).collect());
    }

    let is_table = format.starts_with("table");
    let template = parse(&format)?;
    let mut body = String::new();
    for row in rows {
        let line = template.execute(&sorted(row), Absent::Error(kind.type_name));
        body.push_str(&line.map_err(|e| format!("template parsing error: {e}"))?);
        body.push('\n');
    }
    if !is_table {
        return Ok(body);
    }

    let headers: Map<String, Value> =
        kind.headers.iter().map(|(name, header)| ((*name).to_owned(), Value::from(*header))).collect();
    // Docker ignores errors when it renders the header.
    let header = template.execute_header(&Value::Object(headers)).unwrap_or_default();
    Ok(align(&format!("{header}\n{body}"), LIST))
}

/// Replaces the name of a built-in format with its template.
fn expand_format(kind: &Kind, format: &str, quiet: bool) -> String {
    match (format, kind.raw) {
        ("" | "table", _) if quiet => "{{.ID}}".to_owned(),
        ("" | "table", _) => format!("table {}", kind.table),
        ("raw", Some((brief, _))) if quiet => brief.to_owned(),
        ("raw", Some((_, full))) => full.to_owned(),
        _ => format.to_owned(),
    }
}

/// Parses a format as a template, after stripping any `table` prefix.
pub fn parse(format: &str) -> Result<Template, String> {
    let text = format.trim_prefix("table").trim_matches(' ');
    let text = text.replace("\\t", "\t").replace("\\n", "\n");
    Template::parse(&text).map_err(|e| format!("template parsing error: {e}"))
}

/// Sorts a row's fields by name, which is the order in which Go prints them.
pub fn sorted(row: &Value) -> Value {
    let Value::Object(map) = row else {
        return row.clone();
    };
    let mut pairs: Vec<_> = map.iter().collect();
    pairs.sort_by(|a, b| a.0.cmp(b.0));
    Value::Object(pairs.into_iter().map(|(k, v)| (k.clone(), v.clone())).collect())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use serde_json::json;

    const KIND: Kind = Kind {
        headers: &[("ID", "ID"), ("Name", "NAME")],
        table: "{{.ID}}\t{{.Name}}",
        type_name: "*test.row",
        raw: None,
    };

    fn rows() -> Vec<Value> {
        vec![json!({"Name": "web", "ID": "abc"}), json!({"Name": "db", "ID": "def"})]
    }

    #[test]
    fn the_default_is_a_table() {
        assert_eq!(render(KIND, "", false, &rows()).unwrap(), "ID        NAME\nabc       web\ndef       db\n");
        assert_eq!(render(KIND, "", false, &[]).unwrap(), "ID        NAME\n");
        assert_eq!(render(KIND, "", true, &rows()).unwrap(), "abc\ndef\n");
    }

    #[test]
    fn formats_choose_columns() {
        assert_eq!(
            render(KIND, "table {{upper .Name}}\\t{{.ID}}", false, &rows()).unwrap(),
            "NAME      ID\nWEB       abc\nDB        def\n"
        );
        assert_eq!(render(KIND, "{{.Name}}", false, &rows()).unwrap(), "web\ndb\n");
        assert_eq!(
            render(KIND, "json", false, &rows()).unwrap(),
            "{\"ID\":\"abc\",\"Name\":\"web\"}\n{\"ID\":\"def\",\"Name\":\"db\"}\n"
        );
        assert_eq!(
            render(KIND, "{{.Foo}}", false, &rows()).unwrap_err(),
            "template parsing error: template: :1:2: executing \"\" at <.Foo>: can't evaluate field Foo in type *test.row"
        );
    }
}
