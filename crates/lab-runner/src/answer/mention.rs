//! Finds the words of a command that could name an object of the cluster.
//!
//! A long word can be an ID wherever it stands. A short one, such as `80`, starts some ID by chance, so it counts only where
//! Docker's CLI expects an object. The CLI's own usage lines say where that is.

use std::ops::Range;
use std::sync::LazyLock;

use classroom::shell;
use docker_cli::command::Command;
use regex::Regex;

/// The most `docker` calls that are parsed in one command. Each parse reads the rest of the text.
const MAX_CALLS: usize = 100;

/// What a value identifies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Swarm,
    Node,
    Service,
    Task,
    Network,
    Secret,
    Config,
    Container,
    Image,
    Digest,
    Volume,
    Token,
    UnlockKey,
    Address,
}

const CONTAINER: &[Kind] = &[Kind::Container];
const INSPECTABLE: &[Kind] = &[Kind::Container, Kind::Image, Kind::Network, Kind::Node, Kind::Service, Kind::Task];
/// The options of a listing that select objects by a prefix of their ID.
const ID_FILTERS: [&str; 3] = [" -f id=", " --filter id=", " --filter=id="];

/// The form of a value that differs between clusters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    /// An ID with this many characters.
    Id(usize),
    Token,
    UnlockKey,
    Address,
    /// The name of a task's container, such as `web.1.ID`.
    TaskName,
    /// The name of something that was created without one, such as `brave_harbour`.
    GeneratedName,
}

impl Shape {
    pub(crate) fn of(word: &str) -> Option<Self> {
        match word.len() {
            _ if word.starts_with("SWMTKN-1-") => Some(Self::Token),
            _ if word.starts_with("SWMKEY-1-") => Some(Self::UnlockKey),
            _ if word.parse::<std::net::Ipv4Addr>().is_ok() => Some(Self::Address),
            26.. if word.contains('.') => Some(Self::TaskName),
            length @ (12 | 25 | 64) if is_base36(word) => Some(Self::Id(length)),
            _ => lab_cluster::is_default_name(word).then_some(Self::GeneratedName),
        }
    }
}

/// A word that could name an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Mention<'a> {
    pub(crate) word: &'a str,
    /// Its bytes in the command.
    pub(crate) range: Range<usize>,
    /// What Docker expects in this place. Empty if the place says nothing.
    pub(crate) kinds: &'static [Kind],
}

impl Mention<'_> {
    /// Returns whether the word is too long to start an ID by chance.
    pub(crate) fn is_distinctive(&self) -> bool {
        let is_mixed = self.has_digit() && self.word.contains(char::is_alphabetic);
        self.word.len() >= if is_mixed { 4 } else { 5 }
    }

    /// Returns whether a reader would take the word for an ID, token or address, if it weren't the name of anything.
    pub(crate) fn looks_copied(&self) -> bool {
        let is_hex = self.word.bytes().all(|byte| byte.is_ascii_hexdigit());
        match (Shape::of(self.word), self.kinds) {
            // Docker's default pools for overlay and bridge networks. The nodes' own addresses are the same in every lab.
            (Some(Shape::Address), _) => self.word.starts_with("10.0.") || self.word.starts_with("172."),
            (Some(Shape::Id(12)) | None, CONTAINER | [Kind::Image | Kind::Volume]) => is_hex,
            (Some(Shape::Id(12)), []) => looks_random(self.word),
            (Some(_), _) => true,
            (None, kinds) => !kinds.is_empty() && is_base36(self.word) && self.has_digit(),
        }
    }

    fn has_digit(&self) -> bool {
        self.word.contains(|c: char| c.is_ascii_digit())
    }
}

/// Returns the mentions in a command, in order.
pub(crate) fn mentions(text: &str) -> Vec<Mention<'_>> {
    let operands = operands(text);
    let mention = |range: Range<usize>| {
        let operand = operands.iter().find(|(place, _)| *place == range);
        let word = &text[range.clone()];
        let kinds = operand.map_or_else(|| kinds_after(&text[..range.start], word), |(_, kinds)| *kinds);
        Mention { word, range, kinds }
    };
    words(text).map(mention).filter(|mention| mention.is_distinctive() || !mention.kinds.is_empty()).collect()
}

/// Splits text into words. A token, an address or a container's name is one word.
pub(crate) fn words(text: &str) -> impl Iterator<Item = Range<usize>> {
    const PATTERN: &str = r"(?x-u)
          \\[nt]
        | SWM(?:TKN|KEY)-1-[\w+/=-]+
        | \d+(?:\.\d+){3}\b
        | \w[\w-]*\.[a-z\d]+\.[a-z\d]{25}\b
        | \w+";
    static WORD: LazyLock<Option<Regex>> = LazyLock::new(|| Regex::new(PATTERN).ok());
    WORD.iter().flat_map(move |word| word.find_iter(text)).map(|found| found.range())
}

/// Returns what a word that isn't an operand must name, given the text `before` it.
fn kinds_after(before: &str, word: &str) -> &'static [Kind] {
    let key = before.trim_end_matches([' ', '=', '!', '\'', '"']);
    let key = key.rsplit([' ', '\'', '"', '=', '[', '@']).next().unwrap_or_default();
    match (Shape::of(word), key) {
        (Some(Shape::Token), _) => &[Kind::Token],
        (Some(Shape::UnlockKey), _) => &[Kind::UnlockKey],
        (_, "node.id") => &[Kind::Node],
        (_, "sha256:") => &[Kind::Digest, Kind::Image],
        (_, "--network" | "--network-add" | "--network-rm") => &[Kind::Network],
        _ if ID_FILTERS.iter().any(|filter| before.ends_with(filter)) => INSPECTABLE,
        _ => &[],
    }
}

/// Returns the operands of every `docker` call in `text`, also of those in substitutions, quotes and here-documents.
fn operands(text: &str) -> Vec<(Range<usize>, &'static [Kind])> {
    thread_local!(static ROOT: Command = docker_cli::commands::root());

    let mut found = Vec::new();
    for (start, _) in text.match_indices("docker ").take(MAX_CALLS) {
        let Some(call) = shell::calls(&text[start..]).into_iter().next() else { continue };
        let kinds = ROOT.with(|root| kinds_of_words(root, &call.words));

        let mut cursor = start;
        for (word, kinds) in call.words.iter().zip(kinds) {
            // A word isn't in the text if the shell removed quotes from its middle.
            let Some(offset) = text[cursor..].find(word.as_str()) else { continue };
            let word_start = cursor + offset;

            // An operand may have a suffix, as in `SERVICE=3` and `CONTAINER:PATH`.
            let name = word.split(['=', ':', '`']).next().unwrap_or_default();
            if !kinds.is_empty() {
                found.push((word_start..word_start + name.len(), kinds));
            }
            cursor = word_start + word.len();
        }
    }
    found
}

/// Returns what each word of a `docker` call must name.
fn kinds_of_words(root: &Command, words: &[String]) -> Vec<&'static [Kind]> {
    let mut kinds: Vec<&[Kind]> = vec![&[]; words.len()];
    let mut command = root;
    let mut operand_position = 0;

    let mut rest = words.iter().enumerate().skip(1);
    while let Some((index, word)) = rest.next() {
        if word.len() > 1 && word.starts_with('-') {
            if takes_next_word(command, word) {
                rest.next();
            }
        } else if command.is_group() {
            let is_named =
                |subcommand: &&Command| subcommand.name == word || subcommand.aliases.contains(&word.as_str());
            let Some(subcommand) = command.commands.iter().find(is_named) else { break };
            command = subcommand;
        } else {
            kinds[index] = kinds_of_operand(command, operand_position, word);
            operand_position += 1;
        }
    }
    kinds
}

fn takes_next_word(command: &Command, word: &str) -> bool {
    let mut flags = (command.flags)();
    flags.retain(|flag| !flag.word.is_empty());
    match word.strip_prefix("--") {
        Some(name) => flags.iter().any(|flag| flag.name == name),
        None => word.find(|short| flags.iter().any(|flag| flag.short == Some(short))) == Some(word.len() - 1),
    }
}

fn kinds_of_operand(command: &Command, position: usize, word: &str) -> &'static [Kind] {
    if command.name == "cp" {
        return if word.contains(':') { CONTAINER } else { &[] };
    }

    // The usage line names each operand. Extra operands repeat the last one, as in `[CONTAINER...]`.
    let placeholders: Vec<&str> = command.usage.split(' ').filter(|word| *word != "[OPTIONS]").collect();
    let placeholder = placeholders.get(position).or(placeholders.last()).copied().unwrap_or_default();
    match placeholder.trim_matches(['[', ']', '.']) {
        "IMAGE" | "SOURCE_IMAGE[:TAG" if !word.contains(':') => &[Kind::Image],
        // The other operands of `create` are new names.
        _ if command.name == "create" => &[],
        "CONTAINER" => CONTAINER,
        "NODE" | "self|NODE" => &[Kind::Node],
        "SERVICE" | "SERVICE=REPLICAS" => &[Kind::Service],
        "SERVICE|TASK" => &[Kind::Service, Kind::Task],
        "NETWORK" => &[Kind::Network],
        "SECRET" => &[Kind::Secret],
        "CONFIG" => &[Kind::Config],
        "VOLUME" => &[Kind::Volume],
        "NAME|ID" => INSPECTABLE,
        _ => &[],
    }
}

/// Returns whether a word looks like a part of an ID. People put digits at the end of a name, as in `datacenter01`.
pub(super) fn looks_random(word: &str) -> bool {
    let is_digit = |c: char| c.is_ascii_digit();
    let is_hex = word.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_base36(word) && (is_hex || word.trim_end_matches(is_digit).contains(is_digit))
}

/// Returns whether a person might have chosen a short word as a name. Few names are hexadecimal, and those are a word with an
/// optional number, such as `db1`.
pub(super) fn could_be_name(word: &str) -> bool {
    let is_hex = word.bytes().all(|byte| byte.is_ascii_hexdigit());
    let stem = word.trim_end_matches(|c: char| c.is_ascii_digit());
    let is_numbered_word = stem.len() >= 2 && stem.chars().all(char::is_alphabetic);
    !is_hex || is_numbered_word
}

fn is_base36(word: &str) -> bool {
    word.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
}
