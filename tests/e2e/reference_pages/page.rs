//! Finds the commands on a page of the book.

use std::collections::VecDeque;

/// The programs whose commands the book may show without a prompt.
const PROGRAMS: [&str; 5] = ["swarmlab ", "docker ", "sudo ", "apt-get ", "cargo "];
/// The languages of code blocks that show files instead of commands.
const FILE_LANGUAGES: [&str; 4] = ["toml", "json", "yaml", "markdown"];

/// The commands of a page that haven't been run yet. Dropping it fails the test if there are any.
pub struct Page {
    text: String,
    commands: VecDeque<String>,
}

impl Page {
    /// Reads the commands in the code blocks of some Markdown.
    pub fn new(text: &str) -> Self {
        let commands = code_blocks(text).iter().flat_map(|block| commands(block)).collect();
        Self { text: text.to_owned(), commands }
    }

    /// Leaves out the one command that starts with `start`. The reason is for the reader of the test.
    pub fn except(mut self, start: &str, _reason: &str) -> Self {
        self.commands.remove(self.position(start));
        self
    }

    /// Replaces a placeholder that a reader would replace too.
    pub fn replace(mut self, placeholder: &str, value: &str) -> Self {
        assert!(self.commands.iter().any(|command| command.contains(placeholder)), "no command has {placeholder:?}");
        self.commands.iter_mut().for_each(|command| *command = command.replace(placeholder, value));
        self
    }

    /// Takes the commands before the first one that starts with `start`.
    pub fn until(&mut self, start: &str) -> Vec<String> {
        self.commands.drain(..self.position(start)).collect()
    }

    /// Takes the next command.
    pub fn take(&mut self) -> String {
        self.commands.pop_front().unwrap()
    }

    /// Takes all remaining commands.
    pub fn rest(&mut self) -> Vec<String> {
        self.commands.drain(..).collect()
    }

    /// Returns the commands in the page's sentences and tables that start with `start`. There must be one.
    pub fn inline(&self, start: &str) -> Vec<String> {
        let spans = self.text.lines().flat_map(|line| line.split('`').skip(1).step_by(2));
        let found: Vec<String> = spans.filter(|span| span.starts_with(start)).map(str::to_owned).collect();
        assert!(!found.is_empty(), "the page doesn't mention `{start}`");
        found
    }

    fn position(&self, start: &str) -> usize {
        let position = self.commands.iter().position(|command| command.starts_with(start));
        position.unwrap_or_else(|| panic!("`{start}` isn't among {:?}", self.commands))
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        assert!(self.commands.is_empty() || std::thread::panicking(), "no test runs {:?}", self.commands);
    }
}

/// Returns the contents of the code blocks that may hold commands.
fn code_blocks(text: &str) -> Vec<String> {
    let mut blocks = Vec::new();
    let mut lines = text.lines().map(str::trim_start);
    while let Some(opening) = lines.find(|line| line.starts_with("```")) {
        let language = opening.trim_start_matches('`');
        let fence = &opening[..opening.len() - language.len()];
        let block: Vec<&str> = lines.by_ref().take_while(|line| *line != fence).collect();
        // A block that quotes a step runs with its chapter.
        if !FILE_LANGUAGES.contains(&language) && !language.contains("{from=") {
            blocks.push(block.join("\n"));
        }
    }
    blocks
}

/// Returns a block's commands. If some lines have a prompt, the others are output.
fn commands(block: &str) -> Vec<String> {
    // A second column holds comments, or a command to compare with the first.
    let (left, right): (Vec<&str>, Vec<&str>) = block.lines().map(columns).unzip();
    let text = [left, right].concat().join("\n").replace("\\\n> ", "").replace("\\\n", "");

    let prompted: Vec<String> = text.lines().filter_map(after_prompt).collect();
    if !prompted.is_empty() {
        return prompted;
    }
    text.lines().filter(|line| PROGRAMS.iter().any(|program| line.starts_with(program))).map(str::to_owned).collect()
}

fn columns(line: &str) -> (&str, &str) {
    line.split_once("   ").map_or((line, ""), |(left, right)| (left, right.trim_start()))
}

/// Returns the command that follows a prompt, as it would be typed on the reader's own machine.
fn after_prompt(line: &str) -> Option<String> {
    match line.split_once("$ ")? {
        ("" | "lab", command) => Some(command.to_owned()),
        (node, command) if !node.contains(' ') => Some(format!("swarmlab shell {node} -- {command}")),
        _ => None,
    }
}
