//! Renders progress messages. On a terminal, lines are redrawn in place. Otherwise, each update is printed as a new
//! line.

use super::Message;

/// Progress bars are drawn only on terminals wider than this.
const MIN_BAR_WIDTH: u16 = 110;
/// The width of a progress bar in characters.
const BAR: u64 = 50;

/// Turns messages into bytes for standard output.
#[derive(Debug, Clone)]
pub struct Display {
    /// The terminal's width, or `None` if the output isn't a terminal.
    columns: Option<u16>,
    /// The IDs of the lines drawn so far.
    lines: Vec<String>,
}

impl Display {
    /// Creates a display for a terminal of the given width. Pass `None` if the output isn't a terminal.
    pub fn new(columns: Option<u16>) -> Self {
        Self { columns, lines: Vec::new() }
    }

    /// Returns the output that draws a message.
    pub fn draw(&mut self, message: &Message) -> String {
        let Some(columns) = self.columns else {
            // Like Docker, omit messages with progress bars when the output isn't a terminal.
            return match message.bar {
                Some(_) => String::new(),
                None => format!("{}: {}\n", message.id, message.text),
            };
        };

        let mut out = String::new();
        let line = match self.lines.iter().position(|id| *id == message.id) {
            Some(line) => line,
            None => {
                self.lines.push(message.id.clone());
                out.push('\n');
                self.lines.len() - 1
            }
        };

        // Move the cursor up to the line, erase and rewrite it, and move back down.
        let up = self.lines.len() - line;
        let bar = match message.bar {
            Some(progress) if columns > MIN_BAR_WIDTH => bar(progress),
            _ => String::new(),
        };
        out.push_str(&format!(
            "\x1b[{up}A\x1b[2K\r{}: {} {bar}{}\r\x1b[{up}B",
            message.id, message.text, message.counts
        ));
        out
    }

    /// Returns the output for text that isn't part of a progress line.
    pub fn plain(&mut self, text: &str) -> String {
        self.lines.clear();
        format!("{text}\n")
    }
}

fn bar((current, total): (u64, u64)) -> String {
    let filled = (current.min(total) * BAR / total.max(1)) as usize;
    format!("[{}>{}] ", "=".repeat(filled), " ".repeat(BAR as usize - filled))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pipe_gets_lines_without_bars() {
        let mut display = Display::new(None);
        assert_eq!(
            display.draw(&Message::new("overall progress", "1 out of 2 tasks")),
            "overall progress: 1 out of 2 tasks\n"
        );
        let with_bar = Message::with_bar("1/2", "running", 9, 9);
        assert_eq!(display.draw(&with_bar), "");
    }

    #[test]
    fn a_terminal_redraws_its_lines() {
        let mut display = Display::new(Some(120));
        let first = display.draw(&Message::new("a", "x"));
        assert_eq!(first, "\n\x1b[1A\x1b[2K\ra: x \r\x1b[1B");
        let bar = display.draw(&Message::with_bar("b", "running", 9, 9));
        assert!(bar.contains(&format!("running [{}>] ", "=".repeat(50))));
        assert!(display.draw(&Message::new("a", "y")).starts_with("\x1b[2A"));
    }
}
