//! Parses Dockerfile instructions and reports invalid ones with Docker's messages.

use crate::lines::{self, Line};
use crate::words::{json, split};
use crate::{Error, InstructionError};

/// A command in shell form or exec form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Call {
    /// Shell form: a command line for the current `SHELL`.
    Line(String),
    /// Exec form: a program and its arguments.
    Program(Vec<String>),
}

/// The arguments of `COPY` or `ADD`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Copying {
    /// The paths to copy from, which may contain wildcards.
    pub sources: Vec<String>,
    /// The destination path.
    pub to: String,
    /// The stage or image to copy from. If empty, files come from the build context.
    pub from: String,
    /// The owner, as `user[:group]`.
    pub chown: String,
    /// The file mode in octal.
    pub chmod: String,
    /// Whether archives are extracted, as `ADD` does.
    pub unpacks: bool,
}

/// A Dockerfile instruction. Unless noted otherwise, its strings still need variable expansion and quote removal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// `FROM`: starts a new stage.
    From {
        /// The base image or an earlier stage.
        image: String,
        /// The stage name, in lowercase.
        name: Option<String>,
    },
    /// `ARG`: the names and defaults of build arguments.
    Arg(Vec<(String, Option<String>)>),
    /// `ENV`: environment variables.
    Env(Vec<(String, String)>),
    /// `LABEL`: image labels.
    Label(Vec<(String, String)>),
    /// `COPY` or `ADD`.
    Copy(Copying),
    /// `RUN`: a command to run during the build. Variables are not expanded.
    Run(Call),
    /// `CMD`: the default command, or the entrypoint's default arguments. Variables are not expanded.
    Cmd(Call),
    /// `ENTRYPOINT`: the program that the container runs. Variables are not expanded.
    Entrypoint(Call),
    /// `WORKDIR`: the working directory.
    Workdir(String),
    /// `USER`: the user to run as.
    User(String),
    /// `EXPOSE`: the exposed ports.
    Expose(Vec<String>),
    /// `VOLUME`: the volume mount points.
    Volume(Vec<String>),
    /// `STOPSIGNAL`: the signal that stops the container.
    StopSignal(String),
    /// `SHELL`: the shell for commands in shell form.
    Shell(Vec<String>),
    /// `HEALTHCHECK`: the health check in Engine API format.
    Healthcheck(serde_json::Value),
    /// `MAINTAINER`: the author.
    Maintainer(String),
    /// `ONBUILD`: an instruction for builds that use this image as their base. See [`parse_trigger`].
    OnBuild(String),
}

/// An instruction and its position in the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// The 1-based number of the instruction's first line.
    pub line: usize,
    /// The instruction as written in the Dockerfile, with continuation lines joined into one line.
    pub text: String,
    /// The parsed instruction.
    pub command: Command,
}

/// A parsed Dockerfile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dockerfile {
    /// The steps in file order.
    pub steps: Vec<Step>,
    /// The escape character.
    pub escape: char,
}

const KNOWN: [&str; 18] = [
    "ADD",
    "ARG",
    "CMD",
    "COPY",
    "ENTRYPOINT",
    "ENV",
    "EXPOSE",
    "FROM",
    "HEALTHCHECK",
    "LABEL",
    "MAINTAINER",
    "ONBUILD",
    "RUN",
    "SHELL",
    "STOPSIGNAL",
    "USER",
    "VOLUME",
    "WORKDIR",
];

/// Parses a Dockerfile. `name` is the file name used in error messages.
///
/// # Errors
/// Returns Docker's error message, with the line number where there is one.
pub fn parse(text: &str, name: &str) -> Result<Dockerfile, Error> {
    if text.is_empty() {
        return Err(Error::Whole(format!("the Dockerfile ({name}) cannot be empty")));
    }
    let (lines, escape) = lines::read(text)?;
    if lines.is_empty() {
        return Err(Error::Whole(format!("failed to parse {name}: file with no instructions")));
    }

    let mut steps = Vec::new();
    let mut seen_from = false;
    for line in lines {
        let command = instruction(&line, escape).map_err(|error| Error::At(line.number, error.to_string()))?;
        seen_from |= matches!(command, Command::From { .. });
        if !seen_from && !matches!(command, Command::Arg(_)) {
            return Err(Error::Whole("no build stage in current context".into()));
        }
        steps.push(Step { line: line.number, text: line.text.trim_end().to_owned(), command });
    }
    Ok(Dockerfile { steps, escape })
}

/// Parses an `ONBUILD` instruction (a trigger) stored in a base image. The trigger is validated again, because another
/// builder may have created the image.
///
/// # Errors
/// Returns Docker's error message if the trigger is invalid.
pub fn parse_trigger(text: &str) -> Result<Command, InstructionError> {
    on_build(text)?;
    single(text)
}

/// Checks that this kind of instruction is allowed after `ONBUILD`. As in Docker, any other errors in the instruction
/// are only reported when a later build runs it.
fn on_build(text: &str) -> Result<Command, InstructionError> {
    match text.split_whitespace().next().unwrap_or_default().to_ascii_uppercase().as_str() {
        "" => Err(InstructionError::NeedsArguments("ONBUILD")),
        "ONBUILD" => Err(InstructionError::ChainedTrigger),
        word @ ("FROM" | "MAINTAINER") => Err(InstructionError::ForbiddenTrigger(word.to_owned())),
        _ => Ok(Command::OnBuild(text.to_owned())),
    }
}

/// Parses a single instruction, as given to `docker commit --change`.
pub(crate) fn single(text: &str) -> Result<Command, InstructionError> {
    let (lines, escape) = lines::read(text)?;
    match lines.as_slice() {
        [line] => instruction(line, escape),
        _ => Err(InstructionError::NotOneInstruction),
    }
}

fn instruction(line: &Line, escape: char) -> Result<Command, InstructionError> {
    let (word, rest) = line.text.split_once(char::is_whitespace).unwrap_or((&line.text, ""));
    let keyword = known_keyword(word)?;
    if keyword == "ONBUILD" {
        return on_build(rest.trim());
    }

    let (flags, rest) = flags(rest.trim());
    check_flags(keyword, &flags)?;
    check_no_heredoc(keyword, rest, escape)?;

    match keyword {
        "FROM" => from(&split(rest, escape)),
        "ARG" => declarations(non_empty_list(keyword, rest, escape)?).map(Command::Arg),
        "ENV" => pairs(keyword, rest, escape).map(Command::Env),
        "LABEL" => pairs(keyword, rest, escape).map(Command::Label),
        "ADD" | "COPY" => copying(keyword, list(rest, escape), &flags).map(Command::Copy),
        "RUN" => call(rest).ok_or(InstructionError::NeedsArguments(keyword)).map(Command::Run),
        "CMD" => Ok(Command::Cmd(call(rest).unwrap_or(Call::Program(Vec::new())))),
        "ENTRYPOINT" => Ok(Command::Entrypoint(call(rest).unwrap_or(Call::Program(Vec::new())))),
        "WORKDIR" => one_argument(keyword, rest).map(Command::Workdir),
        "USER" => one_argument(keyword, rest).map(Command::User),
        "STOPSIGNAL" => one_argument(keyword, rest).map(Command::StopSignal),
        "MAINTAINER" => one_argument(keyword, rest).map(Command::Maintainer),
        "EXPOSE" => non_empty_list(keyword, rest, escape).map(Command::Expose),
        "VOLUME" => non_empty_list(keyword, rest, escape).map(Command::Volume),
        "SHELL" => match json(rest) {
            Some(shell) if !shell.is_empty() => Ok(Command::Shell(shell)),
            Some(_) => Err(InstructionError::NeedsArguments(keyword)),
            None => Err(InstructionError::ShellNotJson),
        },
        // `HEALTHCHECK` is the only keyword that is left.
        _ => health(rest, &flags).map(Command::Healthcheck),
    }
}

/// Returns an instruction's keyword in uppercase. The error for an unknown one suggests a similar keyword.
fn known_keyword(word: &str) -> Result<&'static str, InstructionError> {
    let word = word.to_ascii_uppercase();
    if let Some(keyword) = KNOWN.into_iter().find(|known| *known == word) {
        return Ok(keyword);
    }
    let suggestion = KNOWN.into_iter().find(|known| distance(known, &word) <= word.len() / 2 && word.len() > 2);
    Err(InstructionError::UnknownInstruction { keyword: word, suggestion })
}

fn check_flags(keyword: &str, flags: &[(String, String)]) -> Result<(), InstructionError> {
    let allowed: &[&str] = match keyword {
        // `--link` lets BuildKit reuse the layer on another base image. An ordinary copy gives the same files.
        "ADD" => &["chown", "chmod", "link"],
        "COPY" => &["chown", "chmod", "from", "link"],
        "FROM" => &["platform"],
        "HEALTHCHECK" => &["interval", "timeout", "start-period", "start-interval", "retries"],
        _ => &[],
    };

    for (name, _) in flags {
        if keyword == "RUN" && ["mount", "network", "security"].contains(&name.as_str()) {
            let instead = match name.as_str() {
                "mount" => "use COPY for the files that the command needs, and build without a cache mount",
                _ => "remove the option",
            };
            return Err(InstructionError::BuildKitFlag { flag: name.clone(), instead });
        }
        if !allowed.contains(&name.as_str()) {
            return Err(InstructionError::UnknownFlag(name.clone()));
        }
    }
    Ok(())
}

fn check_no_heredoc(keyword: &str, rest: &str, escape: char) -> Result<(), InstructionError> {
    let instead = match keyword {
        "RUN" => "join the lines with && \\, or copy a script and run it",
        "COPY" | "ADD" => "put the text in a file in the build context",
        _ => return Ok(()),
    };
    if split(rest, escape).iter().any(|word| is_heredoc(word)) {
        return Err(InstructionError::Heredoc { instead });
    }
    Ok(())
}

fn is_heredoc(word: &str) -> bool {
    let name = word.strip_prefix("<<").map(|name| name.trim_start_matches('-').trim_matches(['"', '\'']));
    name.is_some_and(|name| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_'))
}

/// Returns the Levenshtein distance between two words.
fn distance(a: &str, b: &str) -> usize {
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.bytes().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, y) in b.bytes().enumerate() {
            let cost = diagonal + usize::from(x != y);
            diagonal = row[j + 1];
            row[j + 1] = cost.min(diagonal + 1).min(row[j] + 1);
        }
    }
    row[b.len()]
}

/// Splits the leading `--name=value` flags from the arguments.
fn flags(mut rest: &str) -> (Vec<(String, String)>, &str) {
    let mut flags = Vec::new();
    while let Some(text) = rest.strip_prefix("--") {
        let (flag, after) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
        if flag.is_empty() {
            return (flags, after.trim_start());
        }
        let (name, value) = flag.split_once('=').unwrap_or((flag, ""));
        flags.push((name.to_owned(), value.to_owned()));
        rest = after.trim_start();
    }
    (flags, rest)
}

/// Parses arguments that are either a JSON array or words.
fn list(rest: &str, escape: char) -> Vec<String> {
    json(rest).unwrap_or_else(|| split(rest, escape))
}

fn non_empty_list(keyword: &'static str, rest: &str, escape: char) -> Result<Vec<String>, InstructionError> {
    let words = list(rest, escape);
    if words.is_empty() { Err(InstructionError::NeedsArguments(keyword)) } else { Ok(words) }
}

fn one_argument(keyword: &'static str, rest: &str) -> Result<String, InstructionError> {
    if rest.is_empty() { Err(InstructionError::NeedsOneArgument(keyword)) } else { Ok(rest.to_owned()) }
}

/// Parses the `NAME[=default]` words of `ARG`.
fn declarations(words: Vec<String>) -> Result<Vec<(String, Option<String>)>, InstructionError> {
    let mut declared = Vec::new();
    for word in words {
        match word.split_once('=') {
            Some(("", _)) => return Err(InstructionError::BlankName("ARG")),
            Some((name, default)) => declared.push((name.to_owned(), Some(default.to_owned()))),
            None => declared.push((word, None)),
        }
    }
    Ok(declared)
}

/// Parses `COPY` or `ADD`. The last of the `paths` is the destination.
fn copying(
    keyword: &'static str,
    mut paths: Vec<String>,
    flags: &[(String, String)],
) -> Result<Copying, InstructionError> {
    let to = paths.pop().ok_or(InstructionError::NeedsSource(keyword))?;
    if paths.is_empty() {
        return Err(InstructionError::NeedsDestination(keyword));
    }

    let flag = |name: &str| flags.iter().find(|(known, _)| known == name).map(|(_, value)| value.clone());
    Ok(Copying {
        sources: paths,
        to,
        from: flag("from").unwrap_or_default(),
        chown: flag("chown").unwrap_or_default(),
        chmod: flag("chmod").unwrap_or_default(),
        unpacks: keyword == "ADD",
    })
}

fn call(rest: &str) -> Option<Call> {
    match json(rest) {
        Some(words) => Some(Call::Program(words)),
        None if rest.is_empty() => None,
        None => Some(Call::Line(rest.to_owned())),
    }
}

fn from(words: &[String]) -> Result<Command, InstructionError> {
    let (image, name) = match words {
        [image] => (image, None),
        [image, word, name] if word.eq_ignore_ascii_case("as") => (image, Some(name.to_lowercase())),
        _ => return Err(InstructionError::MalformedFrom),
    };
    if let Some(name) = &name {
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        if !name.starts_with(|first: char| first.is_ascii_lowercase()) || !name.bytes().all(fits) {
            return Err(InstructionError::InvalidStageName(name.clone()));
        }
    }
    Ok(Command::From { image: image.clone(), name })
}

/// Parses `NAME=value ...` or the legacy form `NAME rest of line`.
fn pairs(keyword: &'static str, rest: &str, escape: char) -> Result<Vec<(String, String)>, InstructionError> {
    let words = split(rest, escape);
    let first = words.first().ok_or(InstructionError::NeedsArguments(keyword))?;
    if !first.contains('=') {
        let (name, value) = rest.split_once(char::is_whitespace).ok_or(InstructionError::NeedsValue(keyword))?;
        return Ok(vec![(name.to_owned(), value.trim_start().to_owned())]);
    }

    let mut pairs = Vec::new();
    for word in words {
        match word.split_once('=') {
            Some(("", _)) => return Err(InstructionError::BlankName(keyword)),
            Some((name, value)) => pairs.push((name.to_owned(), value.to_owned())),
            None => return Err(InstructionError::MissingEquals(word)),
        }
    }
    Ok(pairs)
}

/// Parses `HEALTHCHECK` into the Engine API's format.
fn health(rest: &str, flags: &[(String, String)]) -> Result<serde_json::Value, InstructionError> {
    let (kind, command) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
    let test = match (kind.to_ascii_uppercase().as_str(), call(command.trim_start())) {
        ("", _) => return Err(InstructionError::NeedsArguments("HEALTHCHECK")),
        ("NONE", None) => vec!["NONE".to_owned()],
        ("NONE", Some(_)) => return Err(InstructionError::ArgumentsAfterNone),
        ("CMD", None) => return Err(InstructionError::MissingHealthCommand),
        ("CMD", Some(Call::Line(line))) => vec!["CMD-SHELL".to_owned(), line],
        ("CMD", Some(Call::Program(words))) => std::iter::once("CMD".to_owned()).chain(words).collect(),
        (other, _) => return Err(InstructionError::UnknownHealthType(other.to_owned())),
    };

    let mut check = serde_json::json!({ "Test": test });
    for (name, value) in flags {
        let (key, number) = match name.as_str() {
            "retries" => {
                let invalid = |source| InstructionError::InvalidRetries { text: value.clone(), source };
                let retries: u32 = value.parse().map_err(invalid)?;
                ("Retries", i64::from(retries))
            }
            "interval" => ("Interval", nanos(name, value)?),
            "timeout" => ("Timeout", nanos(name, value)?),
            "start-period" => ("StartPeriod", nanos(name, value)?),
            _ => ("StartInterval", nanos(name, value)?),
        };
        check[key] = number.into();
    }
    Ok(check)
}

/// Parses a Go duration such as `1m30s`, `1.5s` or `100ms` into nanoseconds.
fn nanos(flag: &str, text: &str) -> Result<i64, InstructionError> {
    let invalid = || InstructionError::InvalidDuration { flag: flag.to_owned(), text: text.to_owned() };
    if text.is_empty() {
        return Err(invalid());
    }
    // Only a lone zero needs no unit.
    if text == "0" {
        return Ok(0);
    }

    let mut rest = text;
    let mut sum = 0.0;
    while !rest.is_empty() {
        let (part, after) = duration_part(rest).ok_or_else(invalid)?;
        sum += part;
        rest = after;
    }

    // Zero selects the default. Any other duration must be at least one millisecond.
    if sum != 0.0 && sum < 1e6 {
        return Err(InstructionError::DurationTooShort { flag: flag.to_owned() });
    }
    Ok(sum as i64)
}

/// Reads a number and its unit from the start of `text`. Returns the nanoseconds and the rest of the text.
fn duration_part(text: &str) -> Option<(f64, &str)> {
    let is_numeric = |char: char| char.is_ascii_digit() || char == '.';
    let (number, after_number) = text.split_at(text.find(|char: char| !is_numeric(char))?);
    let (unit, rest) = after_number.split_at(after_number.find(is_numeric).unwrap_or(after_number.len()));

    let unit_nanos = match unit {
        "h" => 3.6e12,
        "m" => 6e10,
        "s" => 1e9,
        "ms" => 1e6,
        "us" | "µs" => 1e3,
        "ns" => 1.0,
        _ => return None,
    };
    Some((number.parse::<f64>().ok()? * unit_nanos, rest))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn parse_error(text: &str) -> String {
        parse(text, "Dockerfile").unwrap_err().to_string()
    }

    #[test]
    fn only_a_lone_zero_needs_no_unit() {
        assert_eq!(nanos("interval", "0").unwrap(), 0);
        assert_eq!(nanos("interval", "1m0s").unwrap(), 60_000_000_000);
        for text in ["1s0", "00", "5", ""] {
            assert!(matches!(nanos("interval", text), Err(InstructionError::InvalidDuration { .. })), "{text}");
        }
    }

    #[test]
    fn a_file_parses_into_steps() {
        let text = "ARG V=1\nFROM a:$V AS Base\nRUN --x\nCOPY --from=Base --chown=1:2 a b /c/\nADD [\"a b\", \"/c\"]\nCMD [\"x\"]\nENV A b  c\n";
        let flag_error = parse_error(text);
        assert_eq!(flag_error, "dockerfile parse error on line 3: unknown flag: x");
        let file = parse(&text.replace("RUN --x", "run echo"), "Dockerfile").unwrap();
        assert_eq!(file.steps[1].command, Command::From { image: "a:$V".into(), name: Some("base".into()) });
        assert_eq!((file.steps[2].line, file.steps[2].text.as_str()), (3, "run echo"));
        let Command::Copy(copying) = &file.steps[3].command else { panic!("{:?}", file.steps[3]) };
        assert_eq!((copying.sources.len(), copying.to.as_str(), copying.from.as_str()), (2, "/c/", "Base"));
        let Command::Copy(adding) = &file.steps[4].command else { panic!("{:?}", file.steps[4]) };
        assert!(adding.unpacks && adding.sources == ["a b"]);
        assert_eq!(file.steps[6].command, Command::Env(vec![("A".into(), "b  c".into())]));
    }

    #[test]
    fn errors_match_docker_and_include_the_line() {
        for (text, message) in [
            ("FROM a\n\nFOO x", "dockerfile parse error on line 3: unknown instruction: FOO"),
            ("FROM a\nCOYP x y", "unknown instruction: COYP (did you mean COPY?)"),
            ("RUN x", "no build stage in current context"),
            ("", "the Dockerfile (Dockerfile) cannot be empty"),
            ("# only\n", "failed to parse Dockerfile: file with no instructions"),
            ("FROM a b", "line 1: FROM requires either one or three arguments"),
            ("FROM a AS 9x", "invalid name for build stage: \"9x\""),
            ("FROM a\nCOPY a", "COPY requires at least two arguments, but only one was provided"),
            ("FROM a\nENV A", "ENV must have two arguments"),
            ("FROM a\nLABEL", "LABEL requires at least one argument"),
            ("FROM a\nONBUILD onbuild RUN x", "line 2: Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed"),
            ("FROM a\nONBUILD FROM b", "FROM isn't allowed as an ONBUILD trigger"),
            ("FROM a\nONBUILD", "ONBUILD requires at least one argument"),
            ("FROM a\nWORKDIR", "WORKDIR requires exactly one argument"),
            ("FROM a\nSHELL x", "SHELL requires the arguments to be in JSON form"),
            ("FROM a\nHEALTHCHECK x", "Unknown type \"X\" in HEALTHCHECK (try CMD)"),
            ("FROM a\nRUN <<EOF\nx\nEOF", "line 2: here-documents require BuildKit"),
            ("FROM a\nRUN --mount=type=cache x", "the --mount option requires BuildKit"),
        ] {
            assert!(parse_error(text).contains(message), "{text:?}: {}", parse_error(text));
        }
    }

    proptest! {
        #[test]
        fn parsing_never_panics(text in "(FROM a\n)?[A-Z=\"'\\[\\]$\\\\\n <-]{0,60}") {
            let _ = parse(&text, "Dockerfile");
        }
    }
}
