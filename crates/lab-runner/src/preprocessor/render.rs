//! Renders steps as HTML.
//!
//! The HTML is embedded in Markdown, where a blank line ends an HTML block. Newlines inside `<pre>` are therefore
//! written as `&#10;`. The only blank lines are around an exercise's instructions, which must be parsed as Markdown.

use std::ops::Range;

use lab::{Command, FileChange, Lab, Prediction, Step, StepKind};
use maud::{Html, html};
use pulldown_cmark::{Event, Parser, Tag, TagEnd};

use super::yaml;
use crate::steps::{PREDICTION_TITLE, as_typed, position, your_turn};

/// Returns the HTML that replaces each step's block in the chapter `text`.
pub(super) fn steps(text: &str, lab: &Lab) -> Vec<(Range<usize>, String)> {
    let html = |step: &Step| section(text, lab, step, &position(lab, step), step.is_to_write(text));
    lab.steps.iter().map(|step| (step.block.clone(), html(step))).collect()
}

/// Returns the field for the reader's answer that follows each question of a prediction.
pub(super) fn predictions(text: &str, lab: &Lab) -> Vec<(Range<usize>, String)> {
    let field = |prediction: Prediction| {
        let waiting: Vec<&str> = prediction.steps.map(|number| lab.steps[number - 1].id.as_str()).collect();
        let html = html! {
            label.lab-guess data-steps=(waiting.join(" ")) {
                span { "Your prediction" }
                input type="text" required pattern=".*\\S.*" maxlength="200" autocomplete="off" placeholder="A few words are enough";
            }
        };
        (prediction.end..prediction.end, format!("\n<div>{}</div>\n", hide_from_markdown(html)))
    };
    lab.predictions(text).into_iter().map(field).collect()
}

/// Returns `text` with each of these ranges replaced. They must not overlap.
pub(super) fn splice(text: &str, mut replacements: Vec<(Range<usize>, String)>) -> String {
    replacements.sort_by_key(|(range, _)| range.start);
    let mut out = String::with_capacity(text.len() * 2);
    let mut offset = 0;
    for (range, replacement) in replacements {
        out.push_str(text.get(offset..range.start).unwrap_or_default());
        out.push_str(&replacement);
        offset = range.end;
    }
    out + text.get(offset..).unwrap_or_default()
}

/// Returns the Markdown of a block quote, on one line.
pub(super) fn unquoted(quote: &str) -> String {
    quote.lines().map(|line| line.trim_prefix('>').trim()).collect::<Vec<_>>().join(" ")
}

/// Renders one step of the chapter `text`, with `label` in front of its title.
pub(super) fn section(text: &str, lab: &Lab, step: &Step, label: &str, is_to_write: bool) -> String {
    let is_prediction = step.is_prediction(text);
    let head = head(lab, step, label, is_prediction);
    match step.kind {
        StepKind::Demo => demo(lab, step, head, is_prediction, is_to_write),
        StepKind::Exercise => exercise(lab, step, head),
    }
}

fn demo(lab: &Lab, step: &Step, head: Html, is_prediction: bool, is_to_write: bool) -> String {
    let section = html! {
        section.lab-step.lab-predict[is_prediction].lab-write[is_to_write] id={ "step-" (step.id) } data-chapter=(lab.id) {
            (head)
            @if is_to_write { p.lab-turn { (inline(&your_turn(step))) } }
            (terminal(&step.commands))
            @if is_to_write { button.lab-reveal type="button" { "Show the command" } }
            @if is_prediction { button.lab-reveal type="button" { "Reveal the result" } }
            (checks(step))
        }
    };
    hide_from_markdown(section) + "\n"
}

fn exercise(lab: &Lab, step: &Step, head: Html) -> String {
    let foot = html! {
        div.lab-foot {
            // `swarmlab serve` replaces this paragraph with buttons. The paragraph is above the list of checks, so that
            // the buttons don't move when check results appear.
            p.lab-try {
                "Try it: run " code { "swarmlab start " (lab.id) " --at " (step.id) }
                ", solve the exercise, then run " code { "swarmlab check" }
            }
            (checks(step))
            @for (index, hint) in step.hints.iter().enumerate() {
                details.lab-hint {
                    summary { "Hint" @if step.hints.len() > 1 { " " (index + 1) " of " (step.hints.len()) } }
                    p { (inline(hint)) }
                }
            }
            details.lab-solution { summary { "One solution" } (terminal(&step.solution)) }
        }
    };

    let section = html! {
        section.lab-step.lab-exercise id={ "step-" (step.id) } data-chapter=(lab.id) {
            (Html::from_already_escaped(hide_from_markdown(head)))
            // The blank lines make the exercise's instructions render as Markdown.
            "\n\n" (Html::from_already_escaped(step.task.clone())) "\n\n"
            (Html::from_already_escaped(hide_from_markdown(foot)))
        }
    };
    section.into_string() + "\n"
}

fn head(lab: &Lab, step: &Step, label: &str, is_prediction: bool) -> Html {
    html! {
        div.lab-head {
            span.lab-kind { (label) } " "
            @if is_prediction { span.lab-question { (PREDICTION_TITLE) } " " }
            span.lab-title { (inline(&step.title)) } " "
            @if step.points > 0 {
                span.lab-points { (lab::count(step.points as usize, "point")) } " "
            }
            a.lab-id href={ "#step-" (step.id) } title={ (lab.id) ", step " (step.number) } { (step.id) }
        }
    }
}

fn terminal(commands: &[Command]) -> Html {
    html! {
        div.lab-term {
            @for command in commands {
                @let change = command.file_change();
                div.lab-cmd data-node=(command.node) data-edit=[change.map(|change| change.path)] {
                    pre.lab-line {
                        span.lab-prompt.lab-worker[command.node.starts_with("worker")] { (command.node) "$ " }
                        @if let Some((first, body, end)) = yaml::here_document(&command.line).filter(|_| change.is_none()) {
                            (first) "\n" span.lab-yaml { (body) } "\n" (end)
                        } @else {
                            (as_typed(command).replace('\n', "\n> "))
                        }
                    }
                    button.lab-copy type="button" data-copy=(as_typed(command)) title="Copy the command"
                        aria-label={ "Copy the command for " (command.node) } { "copy" }
                }
                @if let Some(change) = change { (diff(change)) }
                @if let Some(save) = &command.save {
                    // A variable wouldn't do for a reader, because the next command is usually on another node.
                    div.lab-note { "Copy what this prints, and put it in place of " code { "$" (save) } " below." }
                }
                @if let Some(recording) = command.recording.as_ref().filter(|recording| !recording.text.is_empty()) {
                    (output(&command.line, &recording.text))
                }
            }
        }
    }
}

/// Renders a change to a file. The theme adds the signs, so that they aren't copied with the text.
fn diff(change: FileChange<'_>) -> Html {
    html! {
        pre.lab-diff tabindex="0" role="group" aria-label={ "The change to " (change.path) } {
            @for line in change.diff.lines() {
                @match line.split_at_checked(1).unwrap_or_default() {
                    ("+", text) => ins { (text) "\n" },
                    ("-", text) => del { (text) "\n" },
                    (".", _) => span { "⋮\n" },
                    (_, text) => span { (text) "\n" },
                }
            }
        }
    }
}

/// Renders what `command` printed.
fn output(command: &str, text: &str) -> Html {
    let is_yaml = yaml::is_printed_by(command);
    let wraps = !is_yaml && !has_columns(text);
    html! {
        pre.lab-out.lab-yaml[is_yaml].lab-wrap[wraps] tabindex="0" role="group" aria-label="Output" { (elided(text)) }
    }
}

/// Returns whether output is aligned in columns, which wrapping would destroy.
fn has_columns(output: &str) -> bool {
    output.contains('\t') || output.lines().any(|line| line.trim().contains("  "))
}

/// Renders recorded output. Wildcards that no sample has replaced become ellipses.
fn elided(output: &str) -> Html {
    html! {
        @for (index, line) in output.lines().enumerate() {
            @if index > 0 { "\n" }
            @if line.trim() == lab::recording::ANY_LINES {
                span.lab-any { "⋮" }
            } @else {
                @for (index, part) in line.split("[..]").enumerate() {
                    @if index > 0 { span.lab-any title="varies between runs" { "…" } }
                    (part)
                }
            }
        }
    }
}

fn checks(step: &Step) -> Html {
    html! {
        @if !step.checks.is_empty() {
            div.lab-checks {
                span.lab-checks-head { "What is checked" }
                ul {
                    @for check in &step.checks {
                        li {
                            (inline(&check.words))
                            @if let Some(eventually) = check.eventually {
                                " " span.lab-within { "within " (lab::show_duration(eventually.timeout)) }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// Renders inline Markdown (code, emphasis, links) without a surrounding paragraph.
pub(super) fn inline(text: &str) -> Html {
    let one_line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let events =
        Parser::new(&one_line).filter(|e| !matches!(e, Event::Start(Tag::Paragraph) | Event::End(TagEnd::Paragraph)));
    let mut out = String::new();
    pulldown_cmark::html::push_html(&mut out, events);
    Html::from_already_escaped(out.replace('\n', " "))
}

/// Returns the HTML as a string, with every character that Markdown or mdBook would interpret escaped as `&#...;`. An
/// example is the braces in `{{#include}}`.
pub(super) fn hide_from_markdown(markup: Html) -> String {
    let special = ['\n', '{', '*', '_', '`', '\\'];
    special.into_iter().fold(markup.into_string(), |html, c| html.replace(c, &format!("&#{};", u32::from(c))))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const CHAPTER: &str = include_str!("../../../lab/tests/fixtures/sample/chapter.md");
    const LAB: &str = include_str!("../../../lab/tests/fixtures/sample/lab.toml");

    fn chapter(text: &str, lab: &Lab) -> String {
        splice(text, steps(text, lab))
    }

    #[test]
    fn a_step_shows_prompt_output_checks_and_copies_only_the_command() {
        let lab = lab::parse("c.md", CHAPTER, "labs/chapter-0/lab.toml", LAB).unwrap();
        let page = chapter(CHAPTER, &lab);
        assert!(!page.contains("```"), "{page}");
        assert!(page.contains("<section class=\"lab-step\" id=\"step-look\" data-chapter=\"chapter-0\">"));
        assert!(page.contains("<span class=\"lab-prompt\">manager1$ </span>docker node ls</pre>"));
        assert!(page.contains("data-copy=\"docker node ls\""));
        assert!(page.contains("<li>Both nodes are ready. <span class=\"lab-within\">within 10s</span></li>"));
        assert!(
            page.contains(
                "<summary>Hint 1 of 3</summary><p>A service is made by <code>docker service create</code>.</p>"
            )
        );
        assert!(page.contains("<details class=\"lab-solution\">"));
        assert!(page.contains("\n\nCreate a service `web`"));
        assert!(page.contains("First we look at the nodes."));
    }

    #[test]
    fn text_of_a_step_cannot_become_markup() {
        let text = CHAPTER.replace("Leader           [..]", "<script>alert(1)</script>\n\n{{#include x}}");
        let lab = lab::parse("c.md", &text, "labs/chapter-0/lab.toml", LAB).unwrap();
        let page = chapter(&text, &lab);
        assert!(!page.contains("<script>") && !page.contains("{{#"), "{page}");
        let section = page.split("</section>").next().unwrap();
        assert!(!section[section.find("<section").unwrap()..].contains("\n\n"));
    }
}
