//! Finds import cycles between the modules of a crate by reading its `use` declarations and qualified paths.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;

type Segments = Vec<String>;

/// The paths that each module of a crate mentions.
pub struct Crate(BTreeMap<Segments, Mentions>);

#[derive(Default)]
struct Mentions {
    /// Each imported path, with the name under which the module imports it.
    imports: Vec<(String, Segments)>,
    /// Paths elsewhere in the code that start with `crate` or `super`.
    inline: Vec<Segments>,
}

/// Splits code into words and single punctuation marks, skipping comments and the inline test module.
fn tokens(source: &str) -> Vec<&str> {
    let code = source.split("\nmod tests {").next().unwrap_or_default();
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut tokens = Vec::new();
    for line in code.lines() {
        let mut rest = line.split("// ").next().unwrap_or_default().split("//!").next().unwrap_or_default();
        while let Some(first) = rest.chars().next() {
            let end = if is_word(first) { rest.find(|c| !is_word(c)).unwrap_or(rest.len()) } else { first.len_utf8() };
            tokens.extend((!first.is_whitespace()).then_some(&rest[..end]));
            rest = &rest[end..];
        }
    }
    tokens
}

/// Flattens the tokens of a `use` tree into pairs of an imported name and its full path.
fn flatten(tree: &[&str], into: &mut Vec<(String, Segments)>) {
    let mut path = Segments::new();
    // For each open brace, the length of the path that the items inside it share.
    let mut prefix_lengths = Vec::new();
    let mut alias = None;
    // The extra comma ends the last item.
    let mut tokens = tree.iter().copied().chain([","]);

    while let Some(token) = tokens.next() {
        match token {
            ":" | "self" => {}
            "as" => alias = tokens.next(),
            "{" => prefix_lengths.push(path.len()),
            "," | "}" => {
                if let Some(last) = path.last() {
                    into.push((alias.take().unwrap_or(last).to_owned(), path.clone()));
                }
                if token == "}" {
                    prefix_lengths.pop();
                }
                path.truncate(prefix_lengths.last().copied().unwrap_or(0));
            }
            name => path.push(name.to_owned()),
        }
    }
}

impl Mentions {
    /// Collects a file's imports, and its other paths that start with `crate` or `super`.
    fn of(source: &str) -> Self {
        let tokens = tokens(source);
        let mut mentions = Self::default();
        let mut rest = tokens.as_slice();

        while !rest.is_empty() {
            match rest {
                ["use", _, ":", ":", ..] => {
                    let end = rest.iter().position(|token| *token == ";").unwrap_or(rest.len());
                    flatten(&rest[1..end], &mut mentions.imports);
                    rest = &rest[end..];
                }
                [root @ ("crate" | "super"), ":", ":", ..] => {
                    let mut path = vec![(*root).to_owned()];
                    rest = &rest[1..];
                    while let [":", ":", name, after @ ..] = rest {
                        path.push((*name).to_owned());
                        rest = after;
                    }
                    mentions.inline.push(path);
                }
                _ => rest = &rest[1..],
            }
        }
        mentions
    }
}

impl Crate {
    /// Builds the crate from its source files, each given as its path relative to `src` and its contents.
    pub fn new(files: impl Iterator<Item = (PathBuf, String)>) -> Self {
        let module = |path: PathBuf| {
            let names = path.with_extension("");
            let names = names.iter().map(|name| name.to_string_lossy().into_owned());
            names.filter(|name| !["mod", "lib"].contains(&name.as_str())).collect()
        };
        Self(files.map(|(path, source)| (module(path), Mentions::of(&source))).collect())
    }

    /// Returns the module that defines `path`, as written in the module `from`, or `None` if another crate defines it.
    fn resolve(&self, from: &[String], path: &[String]) -> Option<Segments> {
        let Self(modules) = self;
        let mut module = from.to_vec();
        for (position, name) in path.iter().enumerate() {
            let child = [module.as_slice(), std::slice::from_ref(name)].concat();
            if name == "crate" {
                module.clear();
            } else if name == "super" {
                module.pop();
            } else if modules.contains_key(&child) {
                module = child;
            } else if position == 0 {
                // The path starts with the name of another crate.
                return None;
            } else {
                // `name` is an item, which `module` either defines or re-exports.
                let import = modules.get(&module)?.imports.iter().find(|(imported, _)| imported == name);
                let Some((_, source)) = import else { return Some(module) };
                let would_recurse_forever = module.as_slice() == from && source.as_slice() == path;
                return if would_recurse_forever { Some(module) } else { self.resolve(&module, source) };
            }
        }
        Some(module)
    }

    /// Returns, for each module, the sibling modules that it or its descendants depend on.
    fn edges(&self) -> BTreeMap<String, BTreeSet<String>> {
        let mut edges: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        // A module re-exports its released adapters from `compat`, which calls that module.
        for (from, mentions) in self.0.iter().filter(|(module, _)| *module != &["compat"]) {
            let paths = mentions.imports.iter().map(|(_, path)| path).chain(&mentions.inline);
            for to in paths.filter_map(|path| self.resolve(from, path)) {
                let shared = from.iter().zip(&to).take_while(|(a, b)| a == b).count();
                if shared < from.len() && shared < to.len() {
                    edges.entry(from[..=shared].join("::")).or_default().insert(to[..=shared].join("::"));
                }
            }
        }
        edges
    }

    /// Returns the shortest import cycle through each module that is part of a cycle, formatted as `a -> b -> a`.
    pub fn cycles(&self) -> Vec<String> {
        let edges = self.edges();
        let mut cycles = BTreeSet::new();

        for start in edges.keys() {
            let Some(mut cycle) = shortest_cycle(&edges, start) else { continue };
            // Start at the smallest name, so that each cycle is reported only once.
            let smallest = (0..cycle.len()).min_by_key(|at| cycle[*at]).unwrap_or(0);
            cycle.rotate_left(smallest);
            cycles.insert(format!("{} -> {}", cycle.join(" -> "), cycle[0]));
        }
        cycles.into_iter().collect()
    }
}

/// Searches breadth-first for a path from `start` to a module that imports `start`.
fn shortest_cycle<'a>(edges: &'a BTreeMap<String, BTreeSet<String>>, start: &'a str) -> Option<Vec<&'a str>> {
    let mut queue = VecDeque::from([vec![start]]);
    let mut seen = BTreeSet::new();
    while let Some(path) = queue.pop_front() {
        let Some(imported) = edges.get(*path.last()?) else { continue };
        if imported.contains(start) {
            return Some(path);
        }

        for module in imported {
            if seen.insert(module) {
                queue.push_back([&path[..], &[module.as_str()]].concat());
            }
        }
    }
    None
}

fn cycles(files: &[(&str, &str)]) -> Vec<String> {
    Crate::new(files.iter().map(|(path, source)| (path.into(), (*source).to_owned()))).cycles()
}

#[test]
fn cycles_are_found_at_any_depth_in_groups_and_in_inline_paths() {
    let files = [
        ("x/mod.rs", ""),
        ("x/a.rs", "use super::{b::{self, B}, c as other};"),
        ("x/b.rs", "fn f() { crate::x::a::g() }"),
        ("x/c.rs", "// super::a::g\n/// [`super::a`]\nmod tests {\n use super::a;"),
    ];
    assert_eq!(cycles(&files), ["x::a -> x::b -> x::a"]);
}

#[test]
fn a_re_export_does_not_hide_a_cycle() {
    let files = |root| [("lib.rs", root), ("a.rs", "use crate::B;"), ("b/mod.rs", ""), ("b/c.rs", "use crate::a::A;")];
    assert_eq!(cycles(&files("pub use b::B;")), ["a -> b -> a"]);
    assert_eq!(cycles(&files("pub struct B;")), [""; 0]);
}
