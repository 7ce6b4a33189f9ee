//! Draws the highlighted part of a picture as an SVG file, in the layout that the page uses on a phone. This module does no
//! I/O. Text is in `currentColor` and fills are translucent, so that a figure suits every theme.

use maud::{Html, html};
use serde::Serialize;

use super::plot::Chart;
use lab_learner::picture::model::{Kind, Node, NodeState, Picture, Role, Service, Store, StoreKind, Task, to_json};
use lab_learner::picture::spec::Layer;

/// The least width of a figure, and of a node's column.
const MIN_WIDTH: usize = 420;
const MIN_COLUMN: usize = 78;
/// The height of a line of text, and of a row of tasks.
const LINE: usize = 15;
const ROW: usize = 23;
const CHART_HEIGHT: usize = 60;
/// About the width of a character.
const CHARACTER: usize = 6;

/// The hues of `page/picture/parts.js`.
const COLOURS: [&str; 6] = ["#5188cd", "#3f9b65", "#9773c0", "#009aa8", "#7e8f37", "#787ccd"];
const RED: &str = "#d9534a";
const AMBER: &str = "#d9922b";
const GREY: &str = "#8593a0";

/// Returns the SVG, or else the first of `highlight` that the picture doesn't have.
pub fn draw(picture: &Picture, charts: &[Chart], highlight: &[String]) -> Result<String, String> {
    let mut sheet = Sheet { picture, shapes: Vec::new(), width: MIN_WIDTH.max(MIN_COLUMN * picture.nodes.len()), y: 0 };
    if highlight.iter().any(|object| !object.starts_with("plot ")) {
        sheet.nodes(highlight);
    }

    for object in highlight {
        let (kind, name) = object.split_once(' ').unwrap_or((object, ""));
        let found = match kind {
            "quorum" => Some(()),
            "node" => picture.nodes.iter().any(|node| node.name == name).then_some(()),
            "service" => picture.services.iter().find(|row| row.name == name).map(|row| sheet.service(row)),
            "plot" => charts
                .iter()
                .find(|chart| chart.title == name && !chart.series.is_empty())
                .map(|chart| sheet.chart(chart)),
            _ => {
                picture.stores.iter().find(|row| word(row.kind) == kind && row.name == name).map(|row| sheet.store(row))
            }
        };
        found.ok_or(object)?;
    }

    if highlight.iter().any(|object| object == "quorum") {
        sheet.note(&quorum(picture));
    }
    picture.faults.iter().for_each(|fault| sheet.note(fault));
    Ok(sheet.finish())
}

/// A drawing that grows downwards.
struct Sheet<'p> {
    picture: &'p Picture,
    shapes: Vec<Html>,
    width: usize,
    y: usize,
}

/// A task, or a node's copy of a volume or secret.
struct Chip {
    label: String,
    colour: &'static str,
    /// Whether no manager can confirm it.
    is_striped: bool,
}

impl Sheet<'_> {
    fn column_width(&self) -> usize {
        self.width / self.picture.nodes.len().max(1)
    }

    fn nodes(&mut self, highlight: &[String]) {
        let nodes = &self.picture.nodes;
        let width = self.column_width();
        let height = LINE * (1 + nodes.iter().map(|node| node_lines(node).len()).max().unwrap_or(0)) + 7;

        for (index, node) in nodes.iter().enumerate() {
            let x = index * width;
            let colour = match (node.state, node.role) {
                (Some(_), _) => RED,
                (None, Some(Role::Leader | Role::Manager)) => COLOURS[1],
                _ => GREY,
            };
            let stroke = if highlight.contains(&format!("node {}", node.name)) { 3 } else { 1 };
            self.shapes.push(html! {
                rect x=(x + 3) y="2" width=(width - 6) height=(height) rx="6" fill=(colour) fill-opacity=".15" stroke=(colour) stroke-width=(stroke) {}
                text x=(x + width / 2) y=(LINE + 2) font-weight="bold" { (node.name) }
                @for (row, line) in node_lines(node).iter().enumerate() {
                    text x=(x + width / 2) y=(LINE * (row + 2) + 2) font-size="11" { (line) }
                }
                @if index > 0 && nodes[index - 1].side != node.side {
                    path d={ "M" (x) " 0v" (height + 4) } stroke=(RED) stroke-width="3" stroke-dasharray="5 3" {}
                }
            });
        }
        self.y = height + 4;
    }

    fn service(&mut self, service: &Service) {
        let desired = service.desired.map_or("?".to_owned(), |count| count.to_string());
        let mut facts = Vec::new();
        facts.extend(
            service.actual.filter(|_| service.kind != Kind::Container).map(|actual| format!("{actual}/{desired}")),
        );
        facts.extend((service.kind != Kind::Replicated).then(|| word(service.kind)));
        facts.extend(service.ports.iter().map(|port| format!(":{}", port.published)));
        facts.extend((!service.networks.is_empty()).then(|| format!("network {}", service.networks.join(", "))));
        facts.extend(service.update.as_deref().map(|state| match state {
            "paused" => "update paused".to_owned(),
            "rollback_completed" => "rolled back".to_owned(),
            other => other.replace('_', " "),
        }));
        self.heading(&service.name, &facts.join(" · "));

        let shows_versions = self.picture.layers.contains(&Layer::Versions);
        self.cells(|node| {
            let tasks = service.tasks.iter().filter(|task| task.node.as_deref() == Some(node));
            tasks.map(|task| task_chip(service, task, shows_versions)).collect()
        });
        if let Some((task, reason)) = service.tasks.iter().find_map(|task| Some((task, task.reason.as_ref()?))) {
            self.note(&format!("{}: {reason}", task.state));
        }
    }

    fn store(&mut self, store: &Store) {
        self.heading(&store.name, &word(store.kind));
        let unused = if store.kind == StoreKind::Volume { "on disk" } else { "Raft log" };
        let chip = |label: &str, colour| Chip { label: label.to_owned(), colour, is_striped: false };

        self.cells(|node| match store.holders.iter().find(|holder| holder.node == node) {
            Some(holder) if holder.users.is_empty() => vec![chip(unused, GREY)],
            Some(holder) => holder.users.iter().map(|user| chip(user, colour_of(user))).collect(),
            None => Vec::new(),
        });
    }

    /// Draws a cell under each node.
    fn cells(&mut self, chips_of: impl Fn(&str) -> Vec<Chip>) {
        let width = self.column_width();
        let cells: Vec<Vec<Chip>> = self.picture.nodes.iter().map(|node| chips_of(&node.name)).collect();
        let longest = cells.iter().flatten().map(|chip| chip.label.chars().count()).max().unwrap_or(0);
        let pitch = (longest * CHARACTER + 13).max(ROW).min(width - 6);
        let per_row = (width - 6) / pitch;
        let height = cells.iter().map(|chips| chips.len().div_ceil(per_row)).fold(1, usize::max) * ROW + 5;

        for (column, chips) in cells.iter().enumerate() {
            self.shapes.push(html! {
                rect x=(column * width + 3) y=(self.y) width=(width - 6) height=(height) rx="6" fill=(GREY) fill-opacity=".12" {}
                @for (row, chips) in chips.chunks(per_row).enumerate() {
                    @for (index, chip) in chips.iter().enumerate() {
                        @let x = column * width + (width - chips.len() * pitch) / 2 + index * pitch;
                        @let y = self.y + row * ROW + 4;
                        rect x=(x + 1) y=(y) width=(pitch - 2) height=(ROW - 3) rx="4" fill=(chip.colour) fill-opacity=".25"
                            stroke=(chip.colour) {}
                        @if chip.is_striped {
                            path d={ "M" (x + 3) " " (y + 10) "h" (pitch - 6) } stroke=(chip.colour) stroke-opacity=".4" stroke-width="18" stroke-dasharray="2 3" {}
                        }
                        text x=(x + pitch / 2) y=(y + 14) font-size="11" { (chip.label) }
                    }
                }
            });
        }
        self.y += height;
    }

    fn chart(&mut self, chart: &Chart) {
        let top = chart
            .series
            .iter()
            .flat_map(|series| series.values.iter().flatten())
            .fold(0.0, |top, value| value.max(top));
        self.heading(&chart.title, &format!("the last two minutes, up to {top} {}", chart.unit));
        self.shapes.push(html! { rect x="3" y=(self.y) width=(self.width - 6) height=(CHART_HEIGHT + 8) rx="6" fill=(GREY) fill-opacity=".12" {} });
        self.y += CHART_HEIGHT + 4;

        for (index, (series, colour)) in chart.series.iter().zip(COLOURS).enumerate() {
            let step = (self.width - 12) / series.values.len().saturating_sub(1).max(1);
            let mut path = String::new();
            for (at, value) in series.values.iter().enumerate() {
                let Some(value) = value else { continue };
                let pen = if at > 0 && series.values[at - 1].is_some() { 'L' } else { 'M' };
                let y = self.y as f64 - value / top.max(f64::MIN_POSITIVE) * CHART_HEIGHT as f64;
                path += &format!("{pen}{} {y:.0}", 6 + at * step);
            }
            self.shapes.push(html! {
                path d=(path) fill="none" stroke=(colour) stroke-width="2" {}
                @if !series.name.is_empty() {
                    text x=((2 * index + 1) * self.width / chart.series.len() / 2) y=(self.y + LINE + 3) { tspan fill=(colour) { "● " } (series.name) }
                }
            });
        }
        self.y += LINE + 4;
    }

    fn heading(&mut self, name: &str, facts: &str) {
        self.y += ROW;
        self.shapes.push(
            html! { text x="4" y=(self.y - 5) text-anchor="start" { tspan font-weight="bold" { (name) } " " (facts) } },
        );
    }

    fn note(&mut self, text: &str) {
        for line in lab_runner::text::wrap(text, self.width / CHARACTER - 4) {
            self.y += LINE + 1;
            self.shapes.push(html! { text x="4" y=(self.y) text-anchor="start" font-style="italic" { (line) } });
        }
    }

    fn finish(self) -> String {
        let svg = html! {
            svg xmlns="http://www.w3.org/2000/svg" viewBox={ "0 0 " (self.width) " " (self.y + 5) } width=(self.width * 5 / 4) {
                "\n" style { "svg:root { background: white }" } "\n"
                g fill="currentColor" font-family="sans-serif" font-size="12" text-anchor="middle" {
                    @for shape in self.shapes { "\n" (shape) }
                }
            }
        };
        svg.into_string() + "\n"
    }
}

fn node_lines(node: &Node) -> Vec<String> {
    let state = node.state.map(|state| if state == NodeState::Off { "powered off".to_owned() } else { word(state) });
    let role = node.role.map(|role| if role == Role::Leader { "★ leader".to_owned() } else { word(role) });
    let first = state.or(role).unwrap_or_else(|| "not joined".to_owned());
    [first].into_iter().chain(node.availability.clone()).chain(node.labels.clone()).collect()
}

fn task_chip(service: &Service, task: &Task, shows_versions: bool) -> Chip {
    let version = task.version.as_deref().or(service.version.as_deref()).filter(|_| shows_versions);
    let (suffix, colour) = match task.state.as_str() {
        "running" => (version, colour_of(version.unwrap_or(&service.name))),
        "complete" => (Some("✓"), colour_of(&service.name)),
        "exited" => (Some("exited"), GREY),
        state @ ("failed" | "rejected" | "lost") => (Some(state), RED),
        state => (Some(state), AMBER),
    };

    let name = task
        .slot
        .map_or_else(|| service.name.rsplit('_').next().unwrap_or_default().to_owned(), |slot| slot.to_string());
    let label = suffix.map_or_else(|| name.clone(), |suffix| format!("{name} · {suffix}"));
    Chip { label, colour, is_striped: task.container.is_some() && service.kind != Kind::Container }
}

fn quorum(picture: &Picture) -> String {
    let Some(quorum) = &picture.quorum else { return "No swarm".to_owned() };
    let needed = quorum.managers / 2 + 1;
    let verdict = match quorum.managers {
        _ if quorum.reachable < needed => "No quorum",
        1 => {
            return format!(
                "Swarm: {}",
                lab::count(picture.nodes.iter().filter(|node| node.role.is_some()).count(), "node")
            );
        }
        _ => "Quorum",
    };
    format!("{verdict}: {} of {} managers, {needed} needed", quorum.reachable, quorum.managers)
}

fn colour_of(name: &str) -> &'static str {
    COLOURS[(1 + name.bytes().map(usize::from).sum::<usize>()) % COLOURS.len()]
}

/// Returns the name that pages know a variant by.
fn word(variant: impl Serialize) -> String {
    to_json(&variant).as_str().unwrap_or_default().to_owned()
}
