//! The tree of commands, with their names, arguments and help pages. This module also finds the command that a command
//! line refers to.

mod help;

use crate::context::Context;
use crate::error::{CliError, EXIT_USAGE, Result};
use crate::flags::{Flag, FlagError, Flags, List, Parsed, parse_flags};
use std::future::Future;
use std::pin::Pin;

pub use crate::compat::Asked;

/// The `Future` that executes a command.
pub type Running<'a> = Pin<Box<dyn Future<Output = Result> + 'a>>;

/// A command with parsed flags and arguments, ready to run.
pub type Job = Box<dyn for<'a> FnOnce(&'a Context) -> Running<'a>>;

/// A function that parses the words after a command's name. Its `bool` argument says whether flags may follow
/// positional arguments.
type JobParser = Box<dyn Fn(&[String], bool) -> std::result::Result<ParsedJob, FlagError>>;

/// The result of parsing the words after a command's name.
struct ParsedJob {
    job: Job,
    /// The number of positional arguments.
    count: usize,
    help: bool,
}

/// How many arguments a command takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arity {
    /// No arguments.
    None,
    /// Exactly this many.
    Exactly(usize),
    /// At least this many.
    AtLeast(usize),
    /// At most this many.
    AtMost(usize),
    /// A count within this inclusive range.
    Between(usize, usize),
}

/// A command or a group of subcommands.
pub struct Command {
    /// The command's name.
    pub name: &'static str,
    /// Alternative names.
    pub aliases: &'static [&'static str],
    /// The text after the name in the usage line.
    pub usage: &'static str,
    /// A one-line description.
    pub about: &'static str,
    /// The heading under which the parent's help page lists this command.
    pub section: &'static str,
    /// Returns the command's flags.
    pub flags: fn() -> Vec<Flag>,
    /// The allowed number of positional arguments.
    pub arity: Arity,
    /// Whether flags may follow positional arguments.
    pub interspersed: bool,
    /// Other full command names that do the same thing, such as `docker ps` for `docker container ls`. The help page
    /// shows them as aliases.
    pub also: &'static [&'static str],
    /// The subcommands of a group.
    pub commands: Vec<Command>,
    /// Parses the command's arguments into a job. `None` for groups.
    parser: Option<JobParser>,
}

crate::flags! {
    /// Global flags, which come before the command name.
    pub struct Global;
    config: String, "Directory of the client configuration";
    context ('c'): String, "Name of the context to use";
    debug ('D'): bool, "Enable debug output";
    host ('H'): List, "Address of the engine: unix://PATH, tcp://HOST:PORT or ssh://HOST";
    log_level ('l'): String = "info", "Log level";
    tls: bool, "Use TLS";
    tlscacert: String, "Path of the CA certificate to trust";
    tlscert: String, "Path of the client certificate";
    tlskey: String, "Path of the client key";
    tlsverify: bool, "Use TLS and verify the engine's certificate";
    version ('v'): bool, "Print the version";
}

impl Command {
    /// Returns the usage error for an invalid flag value. This is needed for flags whose value is a file path, because
    /// problems with the file are only found after the command line has been parsed.
    pub(crate) fn invalid_flag(&self, path: &str, flag: &str, value: &str, reason: &str) -> CliError {
        let error =
            FlagError::InvalidValue { flag: flag.to_owned(), value: value.to_owned(), reason: reason.to_owned() };
        usage_error(error, self, path)
    }

    /// Creates a command. `run` receives the parsed flags and the positional arguments. The type `F` declares which
    /// flags the command accepts.
    pub fn new<F, R>(name: &'static str, usage: &'static str, about: &'static str, arity: Arity, run: R) -> Self
    where
        F: Flags,
        R: AsyncFn(&Context, F, Vec<String>) -> Result + Copy + 'static,
    {
        let parser = move |words: &[String], interspersed| {
            let Parsed { flags, args, help } = parse_flags::<F>(words, interspersed)?;
            let count = args.len();
            let job: Job = Box::new(move |context| Box::pin(async move { run(context, flags, args).await }));
            Ok(ParsedJob { job, count, help })
        };

        Self {
            usage,
            section: "Commands",
            flags: F::declared,
            arity,
            interspersed: true,
            parser: Some(Box::new(parser)),
            ..Self::group(name, about, Vec::new())
        }
    }

    /// Creates a command that is hidden from help pages and receives its arguments unparsed, including flags.
    pub fn hidden<R>(name: &'static str, run: R) -> Self
    where
        R: AsyncFn(&Context, Vec<String>) -> Result + Copy + 'static,
    {
        let parser = move |words: &[String], _| {
            let words = words.to_vec();
            let job: Job = Box::new(move |context| Box::pin(async move { run(context, words).await }));
            Ok(ParsedJob { job, count: 0, help: false })
        };
        Self { section: "", parser: Some(Box::new(parser)), ..Self::group(name, "", Vec::new()) }
    }

    /// Creates a group of subcommands.
    pub fn group(name: &'static str, about: &'static str, commands: Vec<Command>) -> Self {
        Self {
            name,
            aliases: &[],
            usage: "",
            about,
            section: "Management Commands",
            flags: <()>::declared,
            arity: Arity::None,
            interspersed: false,
            also: &[],
            commands,
            parser: None,
        }
    }

    /// Returns `true` if this is a group rather than a runnable command.
    pub fn is_group(&self) -> bool {
        self.parser.is_none()
    }

    /// Sets the alternative names.
    pub fn aliases(mut self, aliases: &'static [&'static str]) -> Self {
        self.aliases = aliases;
        self
    }

    /// Sets the other full command names that the help page shows as aliases.
    pub fn also(mut self, also: &'static [&'static str]) -> Self {
        self.also = also;
        self
    }

    /// Renames the command, for example to expose `docker container ls` as `docker ps`.
    pub fn named(mut self, name: &'static str, aliases: &'static [&'static str]) -> Self {
        self.name = name;
        self.aliases = aliases;
        self
    }

    /// Stops flag parsing at the first positional argument, because the remaining words are the container's command
    /// line.
    pub fn flags_first(mut self) -> Self {
        self.interspersed = false;
        self
    }

    /// Sets the heading under which the command is listed.
    pub fn section(mut self, section: &'static str) -> Self {
        self.section = section;
        self
    }

    /// Finds a subcommand by its name or an alias.
    pub(crate) fn find(&self, word: &str) -> Option<&Command> {
        self.commands.iter().find(|command| command.name == word || command.aliases.contains(&word))
    }
}

/// The action that a command line resolves to.
pub enum Action {
    /// Run a command.
    Run {
        /// The command, ready to run.
        job: Job,
        /// The full command name, such as `docker service create`.
        path: String,
    },
    /// Print this text to standard output.
    Print(String),
    /// Print this help page to standard error, because a group was given without a subcommand.
    Remind(String),
}

/// Parses a full command line into the global flags and the action to perform.
pub fn read(root: &Command, args: &[String]) -> Result<(Global, Action)> {
    let Parsed { flags: global, args: mut words, help } = parse_flags::<Global>(args, false).map_err(|reason| {
        let usage = "Usage:  docker [OPTIONS] COMMAND [ARG...]\n\nRun 'docker --help' for more information";
        CliError::with_code(EXIT_USAGE, format!("{reason}\n\n{usage}"))
    })?;

    if global.version {
        let page = format!("Docker version {}, build swarmlab\n", env!("CARGO_PKG_VERSION"));
        return Ok((global, Action::Print(page)));
    }
    if help {
        words.insert(0, "help".into());
    }
    let action = resolve(root, &words)?;
    Ok((global, action))
}

/// Finds the command named by `args`, which exclude the global flags, and parses its flags.
pub fn resolve(root: &Command, args: &[String]) -> Result<Action> {
    let mut command = root;
    let mut path = root.name.to_owned();
    let mut rest = args;

    loop {
        if let Some(parser) = &command.parser {
            return leaf(command, &path, parser, rest);
        }

        // `command` is a group, so the next word has to ask for help or name a subcommand.
        let Some((word, tail)) = rest.split_first() else {
            return Ok(Action::Remind(help::group(command, &path)));
        };
        if word == "help" && command.name == root.name {
            return help_topic(root, tail);
        }
        if word == "--help" || word == "-h" {
            return Ok(Action::Print(help::group(command, &path)));
        }
        if word.starts_with('-') {
            return Err(match parse_flags::<()>(rest, false) {
                Err(reason) => usage_error(reason, command, &path),
                Ok(_) => usage_error(format!("unknown flag: {word}"), command, &path),
            });
        }

        let Some(next) = command.find(word) else {
            return Err(unknown_command(&path, word, command.name == root.name));
        };

        command = next;
        path = format!("{path} {}", command.name);
        rest = tail;
    }
}

fn unknown_command(path: &str, word: &str, is_top_level: bool) -> CliError {
    if !is_top_level {
        return CliError::new(format!(
            "docker: unknown command: {path} {word}\n\nUsage:  {path}\n\nRun '{path} --help' for more information"
        ));
    }
    if word == "compose" {
        return CliError::new(
            "docker: unknown command: docker compose\n\nCompose isn't available here: in a swarm, run a \
                Compose file with `docker stack deploy -c FILE NAME`.",
        );
    }
    CliError::new(format!("docker: unknown command: docker {word}\n\nRun 'docker --help' for more information"))
}

fn leaf(command: &Command, path: &str, parser: &JobParser, words: &[String]) -> Result<Action> {
    let ParsedJob { job, count, help } =
        parser(words, command.interspersed).map_err(|reason| usage_error(reason, command, path))?;
    if help {
        return Ok(Action::Print(help::command(command, path)));
    }
    check_arity(command, path, count)?;
    Ok(Action::Run { job, path: path.to_owned() })
}

fn help_topic(root: &Command, words: &[String]) -> Result<Action> {
    let mut command = root;
    let mut path = root.name.to_owned();
    for word in words {
        let Some(next) = command.find(word) else {
            return Err(CliError::new(format!("unknown help topic: {}", words.join(" "))));
        };
        command = next;
        path = format!("{path} {}", command.name);
    }

    Ok(Action::Print(if command.is_group() { help::group(command, &path) } else { help::command(command, &path) }))
}

fn usage_error(reason: impl std::fmt::Display, command: &Command, path: &str) -> CliError {
    let line = help::usage_line(command, path);
    CliError::with_code(EXIT_USAGE, format!("{reason}\n\nUsage:  {line}\n\nRun '{path} --help' for more information"))
}

fn check_arity(command: &Command, path: &str, count: usize) -> Result {
    let plural = |n: usize| if n == 1 { "" } else { "s" };
    let (reason, hint) = match command.arity {
        Arity::None if count > 0 => ("accepts no arguments".to_owned(), "Run"),
        Arity::Exactly(n) if count != n => (format!("requires {n} argument{}", plural(n)), "Run"),
        Arity::AtLeast(n) if count < n => (format!("requires at least {n} argument{}", plural(n)), "See"),
        Arity::AtMost(n) if count > n => (format!("requires at most {n} argument{}", plural(n)), "Run"),
        Arity::Between(a, b) if count < a || count > b => {
            (format!("requires at least {a} and at most {b} argument{}", plural(b)), "Run")
        }
        _ => return Ok(()),
    };

    let line = help::usage_line(command, path);
    Err(CliError::new(format!(
        "docker: '{path}' {reason}\n\nUsage:  {line}\n\n{hint} '{path} --help' for more information"
    )))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::collections::BTreeSet;

    /// A flag's default value is parsed like user input as well as shown on the help page, so it must be valid. The
    /// test skips the defaults `[]` and `map[]`, which are how Go prints an empty list and an empty map.
    #[test]
    fn flags_have_unique_names_and_valid_defaults() {
        let mut commands = vec![crate::commands::root()];
        let mut seen = 0;
        while let Some(command) = commands.pop() {
            let flags = (command.flags)();
            let names: BTreeSet<&str> = flags.iter().map(|flag| flag.name.as_str()).collect();
            assert_eq!(names.len(), flags.len(), "{} declares a flag twice", command.name);
            let given = flags.iter().filter(|flag| !matches!(flag.default, "" | "[]" | "map[]"));
            for flag in given.filter(|_| !command.is_group()) {
                let word = format!("--{}={}", flag.name, flag.default);
                let error = command.parser.as_ref().unwrap()(&[word], true).err();
                assert!(error.is_none(), "{}: {error:?}", command.name);
                seen += 1;
            }
            commands.extend(command.commands);
        }
        assert!(seen > 20);
    }
}
