//! The firewall's configuration, and the commands that change it.
//!
//! As in ufw, each IP version has its own list of rules, and a rule without addresses is added to both. Rule numbers count
//! through the IPv4 list, and then through the IPv6 list.

use super::error::UfwError;
use super::rule::{Action, Family, Rule};

/// The most rules for each IP version.
pub const MAX_RULES: usize = 200;

/// The packets that a default policy is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Traffic {
    Incoming,
    Outgoing,
    Routed,
}

impl Traffic {
    pub const ALL: [Self; 3] = [Self::Incoming, Self::Outgoing, Self::Routed];

    pub fn name(self) -> &'static str {
        match self {
            Self::Incoming => "incoming",
            Self::Outgoing => "outgoing",
            Self::Routed => "routed",
        }
    }
}

/// What to do with a rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Edit {
    Append,
    Prepend,
    /// Puts it before the rule with this number, counting from 1.
    Insert(usize),
    Delete,
}

/// Everything that `ufw` stores.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Firewall {
    pub is_enabled: bool,
    /// By [`Traffic`].
    policies: [Action; 3],
    /// By [`Family`].
    lists: [Vec<Rule>; 2],
}

impl Default for Firewall {
    fn default() -> Self {
        Self { is_enabled: false, policies: [Action::Deny, Action::Allow, Action::Deny], lists: Default::default() }
    }
}

impl Firewall {
    pub fn policy(&self, traffic: Traffic) -> Action {
        self.policies[traffic as usize]
    }

    /// Sets what happens to packets that match no rule, and returns ufw's message.
    pub fn set_policy(&mut self, traffic: Traffic, action: Action) -> String {
        self.policies[traffic as usize] = action;
        format!(
            "Default {} policy changed to '{}'\n(be sure to update your rules accordingly)",
            traffic.name(),
            action.name()
        )
    }

    pub fn list(&self, family: Family) -> &[Rule] {
        &self.lists[family as usize]
    }

    /// Returns all rules, in the order of their numbers.
    pub fn rules(&self) -> impl Iterator<Item = (Family, &Rule)> {
        Family::ALL.into_iter().flat_map(|family| self.list(family).iter().map(move |rule| (family, rule)))
    }

    /// Returns the rule with this number, counting from 1.
    pub fn numbered(&self, number: usize) -> Result<(Family, Rule), UfwError> {
        let found = number.checked_sub(1).and_then(|index| self.rules().nth(index));
        found.map(|(family, rule)| (family, rule.clone())).ok_or(UfwError::NoSuchRule(number))
    }

    /// Adds or deletes a rule, and returns ufw's message for each IP version. After an error, discard the firewall.
    pub fn edit(&mut self, edit: Edit, rule: &Rule, families: &[Family]) -> Result<String, UfwError> {
        let successor = match edit {
            Edit::Insert(number) => {
                let found = self.numbered(number).ok().filter(|(family, _)| families.contains(family));
                Some(found.ok_or(UfwError::Position(number))?.1)
            }
            _ => None,
        };

        let mut messages = Vec::new();
        for family in families {
            let list = &mut self.lists[*family as usize];
            // The list of the other IP version may lack the successor. The rule then goes to its end.
            let before = match edit {
                Edit::Prepend if !list.is_empty() => Some(0),
                _ => list.iter().position(|known| Some(known) == successor.as_ref()),
            };
            let outcome = if edit == Edit::Delete { delete(list, rule) } else { add(list, rule, before) };
            if list.len() > MAX_RULES {
                return Err(UfwError::TooManyRules(MAX_RULES));
            }

            let message = match outcome {
                Outcome::Changed(_) if !self.is_enabled => "Rules updated",
                Outcome::Changed(message) | Outcome::Unchanged(message) => message,
            };
            messages.push(format!("{message}{}", if *family == Family::V6 { " (v6)" } else { "" }));
        }
        Ok(messages.join("\n"))
    }
}

/// What an edit did to one list, with ufw's message.
enum Outcome {
    Changed(&'static str),
    Unchanged(&'static str),
}

/// Adds a rule. A list has at most one rule for the same packets, so `allow 80` replaces `deny 80`.
fn add(list: &mut Vec<Rule>, rule: &Rule, before: Option<usize>) -> Outcome {
    let rival = list.iter().position(|known| known.selector == rule.selector);
    match (rival, before) {
        (Some(_), Some(_)) => Outcome::Unchanged("Skipping inserting existing rule"),
        (Some(index), None) if list[index] == *rule => Outcome::Unchanged("Skipping adding existing rule"),
        (Some(index), None) => {
            list[index] = rule.clone();
            Outcome::Changed("Rule updated")
        }
        (None, Some(index)) => {
            list.insert(index, rule.clone());
            Outcome::Changed("Rule inserted")
        }
        (None, None) => {
            list.push(rule.clone());
            Outcome::Changed("Rule added")
        }
    }
}

/// Deletes a rule, whose comment may be left out.
fn delete(list: &mut Vec<Rule>, rule: &Rule) -> Outcome {
    let is_meant = |known: &Rule| {
        (known.action, &known.selector) == (rule.action, &rule.selector)
            && (rule.comment.is_empty() || known.comment == rule.comment)
    };
    let Some(index) = list.iter().position(is_meant) else {
        return Outcome::Unchanged("Could not delete non-existent rule");
    };

    list.remove(index);
    Outcome::Changed("Rule deleted")
}
