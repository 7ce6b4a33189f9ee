//! What a learner is told about a cause afterwards.

use lab::report::CommandReport;
use serde::{Deserialize, Serialize};

/// How many lines of a command's output are shown.
const MAX_LINES: usize = 12;

/// One cause, with the names and the output of one cluster. The texts are Markdown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Explanation {
    /// The cause's name.
    pub cause: String,
    /// What went wrong, in a few words.
    pub title: String,
    /// How that led to the ticket.
    pub text: String,
    /// The shortest way from the ticket to the cause.
    pub evidence: Vec<Finding>,
    /// The commands of one repair.
    pub repair: String,
    /// How to keep it from happening.
    pub prevention: String,
    /// The sitting that teaches it.
    pub sitting: Option<String>,
}

/// A command, and what it showed while the cause was in place.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// The command, with its prompt.
    pub command: String,
    /// What it printed. Empty until [`Explanation::add_output`].
    pub output: String,
    /// What to conclude.
    pub meaning: String,
    /// The part of the output that the conclusion rests on.
    pub shows: String,
    /// The line with which the set-up collects the output.
    pub(crate) collection: String,
}

impl Explanation {
    /// Takes the evidence's output from the commands that the set-up has run.
    pub fn add_output(&mut self, transcript: &[CommandReport]) {
        for finding in &mut self.evidence {
            let is_on_its_node = |done: &CommandReport| finding.command.starts_with(&format!("{}$ ", done.node));
            if let Some(done) =
                transcript.iter().find(|done| done.command == finding.collection && is_on_its_node(done))
            {
                finding.output = excerpt(&done.output, &finding.shows);
            }
        }
    }

    /// Returns the explanation as Markdown, with headings of level 3.
    pub fn to_markdown(&self) -> String {
        let mut text = format!("### {}\n\n{}\n\n**The shortest way there**\n", self.title, self.text);
        for Finding { command, output, meaning, .. } in &self.evidence {
            text += &format!("\n{}\n\n{meaning}\n", code_block(format!("{command}\n{output}").trim_end()));
        }
        text + &format!("\n**One repair**\n\n{}\n\n**Next time.** {}\n", code_block(&self.repair), self.prevention)
    }
}

/// Shortens an output to its first line, which is often a table's header, and the lines around the first that has `part`.
fn excerpt(output: &str, part: &str) -> String {
    let lines: Vec<String> = output
        .trim_end()
        .lines()
        .map(|line| line.trim_end().replace(|c: char| c.is_control() && c != '\t', ""))
        .collect();
    let found = lines.iter().position(|line| line.contains(part)).unwrap_or(0);
    let from = if found < MAX_LINES { 0 } else { found - 2 };
    let to = lines.len().min(from + MAX_LINES);

    let mut kept = Vec::from_iter(lines[from..to].iter().map(String::as_str));
    if from > 0 {
        kept.splice(..0, [lines[0].as_str(), "..."]);
    }
    kept.extend((to < lines.len()).then_some("..."));
    kept.join("\n")
}

fn code_block(code: &str) -> String {
    format!("```text\n{}\n```", code.replace("```", "'''"))
}
