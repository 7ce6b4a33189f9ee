//! Formats the output of `ufw status` and `ufw show added`, with the real program's columns.

use super::firewall::{Firewall, Traffic};
use super::rule::{End, Family, Rule, Selector};

/// The argument of `ufw status`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum View {
    Plain,
    Verbose,
    Numbered,
}

/// Describes an active firewall.
pub fn table(firewall: &Firewall, view: View) -> String {
    let mut text = String::from("Status: active");
    if view == View::Verbose {
        let policies = Traffic::ALL.map(|traffic| format!("{} ({})", firewall.policy(traffic).name(), traffic.name()));
        text += &format!("\nLogging: off\nDefault: {}\nNew profiles: skip", policies.join(", "));
    }

    // Unless the rules are numbered, the outgoing ones form a second paragraph.
    let mut paragraphs = [String::new(), String::new()];
    for (index, (family, rule)) in firewall.rules().enumerate() {
        match view {
            View::Numbered => paragraphs[0] += &format!("[{:2}] {}", index + 1, row(rule, family, view)),
            _ => paragraphs[usize::from(rule.selector.is_outgoing)] += &row(rule, family, view),
        }
    }
    let paragraphs: Vec<String> = paragraphs.into_iter().filter(|paragraph| !paragraph.is_empty()).collect();
    if paragraphs.is_empty() {
        return text;
    }

    let indent = if view == View::Numbered { "     " } else { "" };
    let header = |to: &str, action: &str, from: &str| format!("{indent}{to:26} {action:12}{from}\n");
    format!("{text}\n\n{}{}{}", header("To", "Action", "From"), header("--", "------", "----"), paragraphs.join("\n"))
}

fn row(rule: &Rule, family: Family, view: View) -> String {
    let selector = &rule.selector;
    let mut to = location(selector, &selector.to, family);
    let mut from = location(selector, &selector.from, family);
    if let Some(name) = &selector.interface {
        let own_end = if selector.is_outgoing { &mut from } else { &mut to };
        *own_end += &format!(" on {name}");
    }

    let (direction, note) = match (selector.is_outgoing, view) {
        (true, View::Numbered) => ("OUT", " (out)"),
        (true, _) => ("OUT", ""),
        (false, View::Plain) => ("", ""),
        (false, _) => ("IN", ""),
    };
    let action = format!("{} {direction}", rule.action.name().to_uppercase());
    let comment = if rule.comment.is_empty() { String::new() } else { format!(" # {}", rule.comment) };
    format!("{to:26} {action:12}{from:26}{note}{comment}\n")
}

/// Formats one end of a rule, such as `10.0.0.1 80/tcp` or `Anywhere (v6)`.
fn location(selector: &Selector, end: &End, family: Family) -> String {
    let has_addresses = selector.from.network.is_some() || selector.to.network.is_some();
    let has_ports = !selector.from.ports.is_empty() || !selector.to.ports.is_empty();

    // The protocol follows the ports, or else the addresses, or else both ends.
    let (text, shows_protocol) = match (end.address_text(), end.ports_text()) {
        (Some(address), Some(ports)) => (format!("{address} {ports}"), true),
        (None, Some(ports)) => (ports, true),
        (Some(address), None) => (address, !has_ports),
        (None, None) => ("Anywhere".to_owned(), !has_ports && !has_addresses),
    };
    let protocol = selector.protocol.filter(|_| shows_protocol).map(|protocol| format!("/{}", protocol.name));

    let shows_version = family == Family::V6 && (!has_addresses || *end == End::default());
    format!("{text}{}{}", protocol.unwrap_or_default(), if shows_version { " (v6)" } else { "" })
}

/// Lists the commands that would add the rules.
pub fn added(firewall: &Firewall) -> String {
    let mut commands = Vec::new();
    for command in firewall.rules().map(|(_, rule)| format!("ufw {rule}")) {
        if !commands.contains(&command) {
            commands.push(command);
        }
    }

    let list = if commands.is_empty() { "(None)".to_owned() } else { commands.join("\n") };
    format!("Added user rules (see 'ufw status' for running firewall):\n{list}")
}
