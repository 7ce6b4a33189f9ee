//! Shows the progress of a pull or push, as plain lines or as progress bars on a terminal.

use crate::client::{Body, JsonLines};
use crate::context::Context;
use crate::error::{CliError, Result};
use crate::formatter::units::human_size;
use crate::progress::{Display, Message};
use crate::spec::json::{at, int, text};
use image_reference::ImageReference;
use serde_json::Value;

pub use crate::compat::Told;

/// Where progress is written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProgressOutput {
    /// Standard output.
    Output,
    /// Standard error, for commands that use standard output for something else.
    Error,
    /// Progress is discarded.
    Nothing,
}

/// Parses the image argument of `pull` or `push` and chooses where to print progress. If `all_tags` is set, the
/// argument must not include a tag or digest, and no default tag is added.
pub fn wanted(context: &Context, name: &str, all_tags: bool, quiet: bool) -> Result<(ImageReference, ProgressOutput)> {
    let image: ImageReference = name.parse().map_err(|error| CliError::new(format!("{error}")))?;
    let named_only = image.tag.is_none() && image.digest.is_none();
    let output = if quiet { ProgressOutput::Nothing } else { ProgressOutput::Output };
    match (all_tags, named_only) {
        (true, false) => Err(CliError::new("tag can't be used with --all-tags/-a")),
        (false, true) => {
            let image = image.with_default_tag();
            if output == ProgressOutput::Output {
                context.line(format_args!("Using default tag: {}", image.tag.as_deref().unwrap_or_default()));
            }
            Ok((image, output))
        }
        _ => Ok((image, output)),
    }
}

/// Reads the engine's next progress message. If the message reports an error, returns an `Err` with the exit code from
/// that message.
pub async fn next(lines: &mut JsonLines) -> Result<Option<Value>> {
    let Some(line) = lines.read().await? else { return Ok(None) };
    if let Some(detail) = at(&line, "errorDetail") {
        let code = u8::try_from(int(detail, "code")).ok().filter(|code| *code > 0).unwrap_or(1);
        return Err(CliError::with_code(code, text(detail, "message")));
    }
    match text(&line, "error") {
        "" => Ok(Some(line)),
        error => Err(CliError::new(error)),
    }
}

/// Starts a pull or push, and shows its progress until it is done.
pub async fn run(context: &Context, path: &str, query: &str, login: String, output: ProgressOutput) -> Result {
    let login = vec![("X-Registry-Auth", login)];
    let response = context.client.send_with(login, "POST", path, query, Body::Empty).await?;

    let terminal = context.host().stdout_is_terminal();
    let columns = context.host().terminal_size().map(|(_, columns)| columns);
    let mut display = Display::new(terminal.then(|| columns.unwrap_or(0)));

    let mut lines = JsonLines::new(response);
    while let Some(line) = next(&mut lines).await? {
        // Messages with an `aux` field carry data for programs to read, so they aren't displayed.
        if at(&line, "aux").is_some() {
            continue;
        }
        let shown = draw(&mut display, &line);
        match output {
            ProgressOutput::Output => context.print(&shown),
            ProgressOutput::Error => context.host().err(shown.as_bytes()),
            ProgressOutput::Nothing => {}
        }
    }
    Ok(())
}

/// Returns the output for one progress message of a pull or push.
pub fn draw(display: &mut Display, line: &Value) -> String {
    let id = text(line, "id");
    let status = text(line, "status");
    let Some(progress) = at(line, "progressDetail").filter(|_| !id.is_empty()) else {
        return display.plain(&if id.is_empty() { status.to_owned() } else { format!("{id}: {status}") });
    };

    let current = int(progress, "current").max(0) as u64;
    let total = int(progress, "total").max(0) as u64;
    let size = |bytes: u64| human_size(bytes as f64, 4);
    display.draw(&match (current, total) {
        (0, 0) => Message::new(id, status),
        (_, 0) => Message { bar: Some((0, 0)), counts: size(current), ..Message::new(id, status) },
        _ => Message {
            counts: format!("{:>8}/{}", size(current), size(total)),
            ..Message::with_bar(id, status, current, total)
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn non_terminal_output_has_no_progress_bars() {
        let mut display = Display::new(None);
        let steps = [
            json!({"status": "Pulling from a/tiny", "id": "latest"}),
            json!({"status": "Pulling fs layer", "progressDetail": {}, "id": "1999ef3595e7"}),
            json!({"status": "Downloading", "progressDetail": {"current": 5, "total": 9}, "id": "1999ef3595e7"}),
            json!({"status": "Status: Downloaded newer image for tiny"}),
        ];
        let shown: String = steps.iter().map(|step| draw(&mut display, step)).collect();
        let wanted =
            "latest: Pulling from a/tiny\n1999ef3595e7: Pulling fs layer\nStatus: Downloaded newer image for tiny\n";
        assert_eq!(shown, wanted);
    }
}
