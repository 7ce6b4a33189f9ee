//! Draws where tasks are running, with a row for each service and a column for each node.

use std::collections::BTreeSet;

use crate::executor::Placement;

/// More dots than this are hard to count, so a number replaces them.
const MAX_DOTS: usize = 6;

/// Returns lines that show the services whose tasks have moved, started or stopped. If the grid would be wider than
/// `columns`, each service gets a list instead.
pub(super) fn changes(before: &Placement, now: &Placement, columns: usize) -> Vec<String> {
    let services = before.services.keys().chain(now.services.keys());
    let changed: BTreeSet<&String> =
        services.filter(|service| before.services.get(*service) != now.services.get(*service)).collect();
    if changed.is_empty() {
        return Vec::new();
    }

    let grid = grid(&changed, now);
    if grid.iter().all(|row| row.chars().count() <= columns) {
        return grid;
    }
    changed.into_iter().map(|service| list(service, now)).collect()
}

fn grid(services: &BTreeSet<&String>, placement: &Placement) -> Vec<String> {
    const CORNER: &str = "tasks on";
    let label_width = services.iter().map(|service| service.len()).fold(CORNER.len(), usize::max);
    let mut header = format!("{CORNER:label_width$}");
    let mut rows: Vec<String> = services.iter().map(|service| format!("{service:label_width$}")).collect();

    for node in &placement.nodes {
        let width = node.len().max(MAX_DOTS);
        header += &format!("  {node:width$}");
        for (row, service) in rows.iter_mut().zip(services) {
            let tasks = placement.services.get(*service).and_then(|nodes| nodes.get(node));
            *row += &format!("  {:width$}", dots(tasks.copied().unwrap_or(0)));
        }
    }

    std::iter::once(header).chain(rows).map(|row| row.trim_end().to_owned()).collect()
}

fn dots(tasks: usize) -> String {
    match tasks {
        0 => "·".to_owned(),
        1..=MAX_DOTS => "●".repeat(tasks),
        _ => format!("● ×{tasks}"),
    }
}

fn list(service: &str, placement: &Placement) -> String {
    let Some(nodes) = placement.services.get(service) else { return format!("tasks of {service}: none") };
    let counts: Vec<String> = nodes.iter().map(|(node, tasks)| format!("{tasks} on {node}")).collect();
    format!("tasks of {service}: {}", counts.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placement(tasks: &[(&str, &str, usize)]) -> Placement {
        let mut placement = Placement { nodes: vec!["manager1".into(), "worker1".into()], ..Placement::default() };
        for &(service, node, count) in tasks {
            placement.services.entry(service.into()).or_default().insert(node.into(), count);
        }
        placement
    }

    #[test]
    fn only_changed_services_are_shown_as_a_grid_or_else_a_list() {
        let before = placement(&[("db", "worker1", 1), ("old", "worker1", 1), ("web", "worker1", 1)]);
        let now = placement(&[("db", "worker1", 1), ("web", "manager1", 2), ("web", "worker1", 12)]);

        let grid = ["tasks on  manager1  worker1", "old       ·         ·", "web       ●●        ● ×12"];
        assert_eq!(changes(&before, &now, 27), grid);
        assert_eq!(changes(&before, &now, 26), ["tasks of old: none", "tasks of web: 2 on manager1, 12 on worker1"]);
        assert_eq!(changes(&now, &now, 80), [""; 0]);
    }
}
