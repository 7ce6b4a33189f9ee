//! Parses Dockerfile instructions and reports invalid ones with Docker's messages.

use crate::lines::{self, Line};
use crate::words::{json, split};
use crate::{Error, expand};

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
    /// `ONBUILD`: an instruction for builds that use this image as their base. See [`trigger`].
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
        let at = |message| Error::At(line.number, message);
        let command = instruction(&line, escape).map_err(at)?;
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
pub fn trigger(text: &str) -> Result<Command, String> {
    on_build(text)?;
    single(text)
}

/// Checks that this kind of instruction is allowed after `ONBUILD`. As in Docker, any other errors in the instruction
/// are only reported when a later build runs it.
fn on_build(text: &str) -> Result<Command, String> {
    match text.split_whitespace().next().unwrap_or_default().to_ascii_uppercase().as_str() {
        "" => Err("ONBUILD requires at least one argument".into()),
        "ONBUILD" => Err("Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed".into()),
        word @ ("FROM" | "MAINTAINER") => Err(format!("{word} isn't allowed as an ONBUILD trigger")),
        _ => Ok(Command::OnBuild(text.to_owned())),
    }
}

/// Parses a single instruction, as given to `docker commit --change`.
pub(crate) fn single(text: &str) -> Result<Command, String> {
    let (lines, escape) = lines::read(text).map_err(|error| error.to_string())?;
    match lines.as_slice() {
        [line] => instruction(line, escape),
        _ => Err("expected exactly one instruction".into()),
    }
}

fn instruction(line: &Line, escape: char) -> Result<Command, String> {
    let (word, rest) = line.text.split_once(char::is_whitespace).unwrap_or((&line.text, ""));
    let word = word.to_ascii_uppercase();
    if !KNOWN.contains(&word.as_str()) {
        let close = KNOWN.iter().find(|known| distance(known, &word) <= word.len() / 2 && word.len() > 2);
        let hint = close.map(|known| format!(" (did you mean {known}?)")).unwrap_or_default();
        return Err(format!("unknown instruction: {word}{hint}"));
    }
    if word == "ONBUILD" {
        return on_build(rest.trim());
    }
    let (flags, rest) = flags(rest.trim());
    let allowed: &[&str] = match word.as_str() {
        // `--link` lets BuildKit reuse the layer on another base image. An ordinary copy gives the same files.
        "ADD" => &["chown", "chmod", "link"],
        "COPY" => &["chown", "chmod", "from", "link"],
        "FROM" => &["platform"],
        "HEALTHCHECK" => &["interval", "timeout", "start-period", "start-interval", "retries"],
        _ => &[],
    };
    for (name, _) in &flags {
        if word == "RUN" && ["mount", "network", "security"].contains(&name.as_str()) {
            let instead = match name.as_str() {
                "mount" => "use COPY for the files that the command needs, and build without a cache mount",
                _ => "remove the option",
            };
            return Err(format!("the --{name} option requires BuildKit, which this engine does not have: {instead}"));
        }
        if !allowed.contains(&name.as_str()) {
            return Err(format!("unknown flag: {name}"));
        }
    }
    let flag = |name: &str| flags.iter().find(|(known, _)| known == name).map(|(_, value)| value.clone());
    if ["RUN", "COPY", "ADD"].contains(&word.as_str()) && split(rest, escape).iter().any(|word| is_heredoc(word)) {
        let instead = match word.as_str() {
            "RUN" => "join the lines with && \\, or copy a script and run it",
            _ => "put the text in a file in the build context",
        };
        return Err(format!("here-documents require BuildKit, which this engine does not have: {instead}"));
    }
    let list = || json(rest).unwrap_or_else(|| split(rest, escape));
    let single_arg = |wanted: &str| match rest {
        "" => Err(format!("{wanted} requires exactly one argument")),
        rest => Ok(rest.to_owned()),
    };
    let some = |wanted: &str| match list() {
        list if list.is_empty() => Err(format!("{wanted} requires at least one argument")),
        list => Ok(list),
    };
    match word.as_str() {
        "FROM" => from(&split(rest, escape)),
        "ARG" => {
            let words = some("ARG")?;
            let pair = |word: String| match word.split_once('=') {
                Some(("", _)) => Err("ARG names can not be blank".to_owned()),
                Some((name, value)) => Ok((name.to_owned(), Some(value.to_owned()))),
                None => Ok((word, None)),
            };
            words.into_iter().map(pair).collect::<Result<_, _>>().map(Command::Arg)
        }
        "ENV" => pairs("ENV", rest, escape).map(Command::Env),
        "LABEL" => pairs("LABEL", rest, escape).map(Command::Label),
        "ADD" | "COPY" => {
            let mut sources = list();
            let to = match sources.len() {
                0 => return Err(format!("{word} requires at least two arguments, but none were provided")),
                1 => {
                    return Err(format!(
                        "{word} requires at least two arguments, but only one was provided. Destination could not be determined"
                    ));
                }
                _ => sources.pop().unwrap_or_default(),
            };
            let text = |name| flag(name).unwrap_or_default();
            let (from, chown, chmod) = (text("from"), text("chown"), text("chmod"));
            Ok(Command::Copy(Copying { sources, to, from, chown, chmod, unpacks: word == "ADD" }))
        }
        "RUN" => call(rest).ok_or_else(|| "RUN requires at least one argument".to_owned()).map(Command::Run),
        "CMD" => Ok(Command::Cmd(call(rest).unwrap_or(Call::Program(Vec::new())))),
        "ENTRYPOINT" => Ok(Command::Entrypoint(call(rest).unwrap_or(Call::Program(Vec::new())))),
        "WORKDIR" => single_arg("WORKDIR").map(Command::Workdir),
        "USER" => single_arg("USER").map(Command::User),
        "STOPSIGNAL" => single_arg("STOPSIGNAL").map(Command::StopSignal),
        "MAINTAINER" => single_arg("MAINTAINER").map(Command::Maintainer),
        "EXPOSE" => some("EXPOSE").map(Command::Expose),
        "VOLUME" => some("VOLUME").map(Command::Volume),
        "SHELL" => match json(rest) {
            Some(shell) if !shell.is_empty() => Ok(Command::Shell(shell)),
            Some(_) => Err("SHELL requires at least one argument".into()),
            None => Err("SHELL requires the arguments to be in JSON form".into()),
        },
        _ => health(rest, &flags).map(Command::Healthcheck),
    }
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

fn call(rest: &str) -> Option<Call> {
    match json(rest) {
        Some(words) => Some(Call::Program(words)),
        None if rest.is_empty() => None,
        None => Some(Call::Line(rest.to_owned())),
    }
}

fn from(words: &[String]) -> Result<Command, String> {
    let (image, name) = match words {
        [image] => (image, None),
        [image, word, name] if word.eq_ignore_ascii_case("as") => (image, Some(name.to_lowercase())),
        _ => return Err("FROM requires either one or three arguments".into()),
    };
    if let Some(name) = &name {
        let fits = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        if !name.starts_with(|first: char| first.is_ascii_lowercase()) || !name.bytes().all(fits) {
            return Err(format!(
                "invalid name for build stage: {name:?}, name can't start with a number or contain symbols"
            ));
        }
    }
    Ok(Command::From { image: image.clone(), name })
}

/// Parses `NAME=value ...` or the legacy form `NAME rest of line`.
fn pairs(word: &str, rest: &str, escape: char) -> Result<Vec<(String, String)>, String> {
    let words = split(rest, escape);
    let Some(first) = words.first() else { return Err(format!("{word} requires at least one argument")) };
    if !first.contains('=') {
        let (name, value) = rest.split_once(char::is_whitespace).ok_or(format!("{word} must have two arguments"))?;
        return Ok(vec![(name.to_owned(), value.trim_start().to_owned())]);
    }
    let pair = |text: &String| match text.split_once('=') {
        Some(("", _)) => Err(format!("{word} names can not be blank")),
        Some((name, value)) => Ok((name.to_owned(), value.to_owned())),
        None => Err(format!("Syntax error - can't find = in {text:?}. Must be of the form: name=value")),
    };
    words.iter().map(pair).collect()
}

fn health(rest: &str, flags: &[(String, String)]) -> Result<serde_json::Value, String> {
    let (kind, command) = rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
    let test = match (kind.to_ascii_uppercase().as_str(), call(command.trim_start())) {
        ("", _) => return Err("HEALTHCHECK requires at least one argument".into()),
        ("NONE", None) => vec!["NONE".to_owned()],
        ("NONE", Some(_)) => return Err("HEALTHCHECK NONE takes no arguments".into()),
        ("CMD", None) => return Err("Missing command after HEALTHCHECK CMD".into()),
        ("CMD", Some(Call::Line(line))) => vec!["CMD-SHELL".to_owned(), line],
        ("CMD", Some(Call::Program(words))) => std::iter::once("CMD".to_owned()).chain(words).collect(),
        (other, _) => return Err(format!("Unknown type {other:?} in HEALTHCHECK (try CMD)")),
    };
    let mut check = serde_json::json!({ "Test": test });
    for (name, value) in flags {
        let (key, number) = match name.as_str() {
            "retries" => {
                let retries =
                    value.parse::<u32>().map_err(|_| format!("--retries must be a whole number (not {value:?})"))?;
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
fn nanos(name: &str, text: &str) -> Result<i64, String> {
    let invalid = || format!("time: invalid duration {text:?} for --{name}");
    let (mut rest, mut sum) = (text, 0.0);
    if rest.is_empty() {
        return Err(invalid());
    }
    while !rest.is_empty() && rest != "0" {
        let end = rest.find(|char: char| !char.is_ascii_digit() && char != '.').ok_or_else(invalid)?;
        let number: f64 = rest[..end].parse().map_err(|_| invalid())?;
        rest = &rest[end..];
        let end = rest.find(|char: char| char.is_ascii_digit() || char == '.').unwrap_or(rest.len());
        sum += number
            * match &rest[..end] {
                "h" => 3.6e12,
                "m" => 6e10,
                "s" => 1e9,
                "ms" => 1e6,
                "us" | "µs" => 1e3,
                "ns" => 1.0,
                _ => return Err(invalid()),
            };
        rest = &rest[end..];
    }
    if sum != 0.0 && sum < 1e6 {
        return Err(format!("Interval {name:?} cannot be less than 1ms"));
    }
    Ok(sum as i64)
}

/// Expands the variables in each string.
pub(crate) fn expand_all(
    texts: &[String],
    escape: char,
    value: &dyn Fn(&str) -> Option<String>,
) -> Result<Vec<String>, String> {
    texts.iter().map(|text| expand(text, escape, value)).collect()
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
