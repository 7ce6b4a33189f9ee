//! Finds the line of the first error in a stack file, with the loader of `docker stack deploy`.
//!
//! Most of Docker's messages name no line. An error's line is therefore the first one with which the file, cut off after
//! that line, gives the same error.

use docker_cli::compose::{self, File, LoadError, LoadOptions, service};
use serde::Serialize;

/// Larger files aren't checked, because the time grows with the square of their size.
const MAX_LINES: usize = 1000;
const MAX_BYTES: usize = 64 << 10;
/// The editor doesn't know the shell's variables. A line with one is wrong only if it gives the same error with each of these.
const VARIABLE_VALUES: [&str; 3] = ["1", "1s", "true"];

/// An error, with Docker's message.
#[derive(Debug, Serialize)]
pub struct Problem {
    /// The line, from 1.
    line: usize,
    message: String,
}

/// Returns the first error, or `None` if there is none or the text is another kind of YAML file.
pub fn first_problem(text: &str) -> Option<Problem> {
    let text = text.trim_start_matches('\u{feff}');
    let is_stack_file = text.lines().any(|line| line.starts_with("services:") || line.starts_with("service:"));
    if !is_stack_file || text.len() > MAX_BYTES || text.lines().count() > MAX_LINES {
        return None;
    }

    // The shell's variables are unknown here, so all of them get the same trial value.
    let [value, other_values @ ..] = VARIABLE_VALUES;
    let whole = load(text, value).ok();
    let error = check(text, value, whole.as_ref()).err()?;
    let prefix_has_same_error =
        |end: usize, value: &str| check(&text[..end], value, whole.as_ref()).is_err_and(|found| found == error);

    // The wrong line is the last one of the shortest prefix that gives the same error.
    let line_ends = text.match_indices('\n').map(|(at, _)| at + 1).chain([text.len()]);
    let (index, end) = line_ends.enumerate().find(|(_, end)| prefix_has_same_error(*end, value))?;

    // If another trial value changes the result, the line may be right with the variable's real value.
    let has_variable = text.lines().nth(index)?.contains('$');
    let depends_on_value = has_variable && other_values.iter().any(|other| !prefix_has_same_error(end, other));
    if depends_on_value {
        return None;
    }

    let (LoadError::Said(message) | LoadError::Forbidden(message)) = error;
    Some(Problem { line: index + 1, message })
}

fn load(text: &str, value: &str) -> Result<File, LoadError> {
    let options = LoadOptions { variable: &|_| Some(value.to_owned()), folder: "/", raw: false, warn: &|_| {} };
    compose::read(&[text.to_owned()], &options, &|_| Ok(String::new()))
}

/// Loads a part of a file, and builds its services with the networks, volumes, secrets and configs of the `whole`.
fn check(part: &str, value: &str, whole: Option<&File>) -> Result<(), LoadError> {
    let services = load(part, value)?.services;
    // A file that names no image for a service overrides another, which may define what this one refers to.
    let is_complete = |file: &&File| file.services.values().all(|service| service["image"].is_string());
    let Some(whole) = whole.filter(is_complete) else { return Ok(()) };

    let file = File { services, ..whole.clone() };
    for (name, definition) in &file.services {
        service::references("stack", definition, "secrets", &file.secrets)?;
        service::references("stack", definition, "configs", &file.configs)?;
        service::spec("stack", name, &file, Vec::new(), Vec::new())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const STACK: &str = "services:
  web:
    image: web:${TAG}
    ports:
      - 8080:80
    networks:
      - front
    deploy:
      replicas: ${REPLICAS:-2}
      update_config:
        delay: 5s
  api:
    image: api
    secrets: [token]
networks:
  front:
secrets:
  token:
    external: true
";

    #[test]
    fn each_mistake_is_found_at_its_line() {
        // Each row replaces `right` with `wrong` in `STACK`, and expects an error at `line` that contains `words`.
        for (right, wrong, line, words) in [
            ("replicas:", "replica:", 9, "replica"),
            ("${REPLICAS:-2}", "two", 9, "integer"),
            ("8080:80", "8080:http", 5, "http"),
            ("- front", "- back", 7, "undefined network"),
            ("[token]", "[key]", 14, "undefined secret"),
            ("5s", "5 seconds", 11, "duration"),
            ("    image: api", "\timage: api", 13, "line 13"),
            ("    deploy:", "   deploy:", 8, "line 8"),
            ("  api:", "  web:", 12, "already defined"),
            ("secrets: [token]", "mem_limit: 1g", 14, "deploy.resources"),
        ] {
            let problem = first_problem(&STACK.replace(right, wrong));
            assert!(
                problem.as_ref().is_some_and(|found| found.line == line && found.message.contains(words)),
                "{wrong}: {problem:?}"
            );
        }
    }

    #[test]
    fn variables_overrides_and_other_files_are_not_mistakes() {
        let override_file = "services:\n  web:\n    networks: [front]\n";
        for text in [STACK, &STACK.replace("5s", "${DELAY}"), override_file, "scrape_configs: []\n", ""] {
            assert!(first_problem(text).is_none(), "{text}: {:?}", first_problem(text));
        }
    }
}
