//! Draws the picture of the cluster as text, with a column for each node and a row for each service.
//!
//! ```text
//!             manager1  worker1  worker2
//!             leader    worker   off
//! web 3/4     ●         ●●       x
//!   1 waits: no suitable node
//! ```

use lab_learner::picture::model::{Kind, Node, NodeState, Picture, Role, Service, StoreKind, Task};

use crate::theme::Symbols;
use crate::wrap::{columns, cut};

/// What the marks mean, apart from a running task.
pub const LEGEND: &str = "o starting, x stopped or lost, ? unconfirmed";
/// More marks than this are hard to count, so a number replaces them.
const MAX_MARKS: usize = 6;
const MAX_LABEL: usize = 24;

/// A row of the table, or a note below one.
enum Row {
    Cells(String, Vec<String>),
    Note(String),
}

/// Returns the picture's lines, cut off at `width` columns.
pub fn lines(picture: &Picture, width: usize, symbols: &Symbols) -> Vec<String> {
    let rows = rows(picture, symbols);
    let table =
        rows.iter().filter_map(|row| if let Row::Cells(label, cells) = row { Some((label, cells)) } else { None });
    let label_width = table.clone().map(|(label, _)| columns(label)).max().unwrap_or(0).min(MAX_LABEL);
    let column_width = |index: usize| table.clone().map(|(_, cells)| columns(&cells[index])).max().unwrap_or(0);
    let widths: Vec<usize> = (0..picture.nodes.len()).map(column_width).collect();

    let line = |row: &Row| match row {
        Row::Note(note) => format!("  {note}"),
        Row::Cells(label, cells) => {
            let cells = cells.iter().zip(&widths).map(|(cell, width)| format!("  {cell:width$}"));
            format!("{:label_width$}{}", cut(label, label_width, symbols.cut), String::from_iter(cells))
        }
    };
    // The names are the learner's, and mustn't move the cursor.
    rows.iter().map(|row| cut(line(row).replace(char::is_control, " ").trim_end(), width, symbols.cut)).collect()
}

fn rows(picture: &Picture, symbols: &Symbols) -> Vec<Row> {
    let by_node = |cell: &dyn Fn(&Node) -> String| picture.nodes.iter().map(cell).collect();
    let mut rows =
        vec![Row::Cells(String::new(), by_node(&|node| node.name.clone())), Row::Cells(String::new(), by_node(&state))];
    if picture.quorum.as_ref().is_some_and(|quorum| !quorum.answers) {
        rows.push(Row::Note("No manager answers.".to_owned()));
    }

    for service in &picture.services {
        rows.push(Row::Cells(label(service), by_node(&|node| marks(service, node, symbols))));
        rows.extend(waiting(service).map(Row::Note));
    }
    for store in &picture.stores {
        let kind = match store.kind {
            StoreKind::Volume => "volume",
            StoreKind::Secret => "secret",
            StoreKind::Config => "config",
        };
        let cell = |node: &Node| {
            if store.holders.iter().any(|holder| holder.node == node.name) { kind } else { "" }.to_owned()
        };
        rows.push(Row::Cells(store.name.clone(), by_node(&cell)));
    }

    rows.extend(picture.faults.iter().cloned().map(Row::Note));
    rows.extend((picture.more > 0).then(|| Row::Note(format!("and {} more", picture.more))));
    rows
}

fn state(node: &Node) -> String {
    let word = match (node.state, &node.availability, node.role) {
        (Some(NodeState::Off), ..) => "off",
        (Some(NodeState::Frozen), ..) => "frozen",
        (Some(NodeState::Locked), ..) => "locked",
        (Some(NodeState::Down), ..) => "down",
        (Some(NodeState::Unreachable), ..) => "unreachable",
        (Some(NodeState::Unknown | NodeState::Hidden), ..) => "?",
        (None, Some(availability), _) => availability,
        (None, None, Some(Role::Leader)) => "leader",
        (None, None, Some(Role::Manager)) => "manager",
        (None, None, Some(Role::Worker)) => "worker",
        (None, None, None) => "alone",
    };
    word.to_owned()
}

fn label(service: &Service) -> String {
    let version = service.version.as_ref().map(|version| format!(":{version}")).unwrap_or_default();
    let count = match (service.kind, service.actual.zip(service.desired)) {
        (Kind::Container, _) => " (run)".to_owned(),
        (_, Some((actual, desired))) => format!(" {actual}/{desired}"),
        (_, None) => String::new(),
    };
    format!("{}{version}{count}", service.name)
}

fn marks(service: &Service, node: &Node, symbols: &Symbols) -> String {
    let tasks: Vec<&Task> = service.tasks.iter().filter(|task| task.node.as_ref() == Some(&node.name)).collect();
    if tasks.len() > MAX_MARKS {
        return format!("{} tasks", tasks.len());
    }

    let mark = |task: &&Task| match task.state.as_str() {
        "running" if service.kind != Kind::Container && service.desired.is_none() => "?",
        "running" => symbols.task,
        "complete" => symbols.done,
        "failed" | "rejected" | "exited" | "stopping" | "shutdown" | "lost" => "x",
        _ => "o",
    };
    let marks: String = tasks.iter().map(mark).collect();

    // During an update, show where another version still runs.
    match tasks.iter().find_map(|task| task.version.as_ref()) {
        Some(version) => format!("{marks} {version}"),
        None => marks,
    }
}

fn waiting(service: &Service) -> Option<String> {
    let unplaced: Vec<&Task> = service.tasks.iter().filter(|task| task.node.is_none()).collect();
    let reason = unplaced.first()?.reason.as_deref().unwrap_or("no node yet");
    Some(format!("{} pending: {reason}", unplaced.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::theme::ASCII;

    #[test]
    fn tasks_are_drawn_in_their_nodes_columns() {
        let node = |name: &str, role, state| Node { name: name.into(), role: Some(role), state, ..Node::default() };
        let task = |node: Option<&str>, state: &str| Task {
            node: node.map(Into::into),
            state: state.into(),
            ..Task::default()
        };
        let tasks = vec![
            task(Some("m"), "running"),
            task(Some("m"), "starting"),
            task(Some("w"), "lost"),
            task(None, "pending"),
        ];
        let picture = Picture {
            nodes: vec![node("m", Role::Leader, None), node("w", Role::Worker, Some(NodeState::Off))],
            services: vec![Service {
                name: "w\x1bb".into(),
                actual: Some(1),
                desired: Some(4),
                tasks,
                ..Service::default()
            }],
            ..Picture::default()
        };

        let drawn = lines(&picture, 40, &ASCII).join("\n");
        assert!(drawn.contains("leader  off") && drawn.contains("1/4  *o      x\n  1 pending: no node yet"), "{drawn}");
        assert!(!drawn.contains('\x1b') && lines(&picture, 10, &ASCII).iter().all(|line| columns(line) <= 10));
    }
}
