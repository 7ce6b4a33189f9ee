//! Docker-compatible flag parsing: a small reimplementation of Go's `pflag`.
//!
//! A command declares its flags as a struct with [`flags!`](crate::flags!), and the command line is parsed into that
//! struct. Each flag's [`Kind`] converts its value and reports errors with Docker's messages. Using an undeclared flag
//! is a compile error.
//!
//! This doesn't use `clap`, because scripts would notice the differences: `-it`, `-p80:80`, `--tty=false`, flags that
//! end at the first argument (`docker run IMAGE -x`), and error messages and exit codes that clap can't reproduce.
//! Deprecated flags are not supported.

mod csv;
mod kinds;

pub use crate::compat::{csv, parse};
pub(crate) use csv::{CsvError, parse_csv};
pub use kinds::{
    Bytes, Commas, Cpus, Duration, Filter, Kind, Label, List, Map, PairList, Pairs, PositiveDuration, Settings,
    SwapBytes, Variable,
};
pub(crate) use kinds::{NumberError, ValueError, pair, parse_bool, parse_bytes, parse_cpus, parse_uint};

/// The description of a flag, used by help pages, completion and the parser.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Flag {
    /// Long name without dashes.
    pub name: String,
    /// Short name.
    pub short: Option<char>,
    /// The placeholder for the value on help pages. Empty for boolean flags.
    pub word: &'static str,
    /// The default value as shown on the help page. May be empty.
    pub default: &'static str,
    /// The help text. If it is empty, the flag is accepted but hidden.
    pub help: &'static str,
    /// The name of the struct field that holds the flag's value.
    field: &'static str,
}

impl Flag {
    /// Creates the description of a flag. `field` is the struct field that stores the flag's value. `name` is either
    /// the same as `field` or an alias for the flag.
    #[doc(hidden)]
    pub fn new<K: Kind>(
        field: &'static str,
        name: &str,
        short: Option<char>,
        default: &'static str,
        help: &'static str,
    ) -> Self {
        let name = name.trim_start_matches("r#").replace('_', "-");
        Self { name, short, word: K::WORD, default, help, field }
    }

    fn is_boolean(&self) -> bool {
        self.word.is_empty()
    }

    /// Returns the flag's names as error messages show them, such as `-t, --tty`.
    fn display_name(&self) -> String {
        match self.short {
            Some(short) => format!("-{short}, --{}", self.name),
            None => format!("--{}", self.name),
        }
    }
}

/// The result of parsing a flag value. On failure, it holds the error message that Docker would print.
pub type Taken = Result<(), String>;

/// A set of flags for one or more commands. Implement it with [`flags!`](crate::flags!).
pub trait Flags: Default + 'static {
    /// Returns all flags in this set, starting with the shared flags that it includes from other sets.
    fn declared() -> Vec<Flag>;

    /// Parses one occurrence of a flag into its field. Returns `None` if there is no such field.
    fn take(&mut self, field: &str, value: &str) -> Option<Taken>;
}

/// The empty set of flags, for commands that take no flags.
impl Flags for () {
    fn declared() -> Vec<Flag> {
        Vec::new()
    }

    fn take(&mut self, _: &str, _: &str) -> Option<Taken> {
        None
    }
}

/// Declares a struct with one field per flag:
///
/// ```text
/// flags! { struct Flags;
///     ..list: ListFlags;                                  // flags shared with other commands
///     detach ('d'): bool, "Do not wait";                  // -d, --detach
///     stop_timeout: Option<i64>, "Seconds to wait";       // --stop-timeout; `None` if not given
///     mode: String = "replicated", "Service mode";        // with a default
///     dns_option | dns_opt: List, "DNS option";           // --dns-option, with the hidden alias --dns-opt
///     rm: bool;                                           // accepted, but not on the help page
/// }
/// ```
///
/// The type after the colon is a [`Kind`], and the field holds its [`Kind::Value`]. The default of an `Option` is used
/// only on the help page.
#[macro_export]
#[doc(hidden)]
macro_rules! flags {
    (
        $(#[$about:meta])*
        $visible:vis struct $name:ident;
        $(..$group:ident: $flags:ty;)*
        $($field:ident $(| $other:ident)? $(($short:literal))?: $kind:ty $(= $default:literal)? $(, $help:expr)?;)*
    ) => {
        $(#[$about])*
        #[derive(Debug, Clone)]
        #[allow(missing_docs)] // The help texts document the fields.
        $visible struct $name {
            $(pub $group: $flags,)*
            $(pub $field: <$kind as $crate::flags::Kind>::Value,)*
        }

        impl Default for $name {
            fn default() -> Self {
                Self {
                    $($group: Default::default(),)*
                    $($field: <$kind as $crate::flags::Kind>::unset([$($default,)? ""][0]),)*
                }
            }
        }

        impl $crate::flags::Flags for $name {
            fn declared() -> Vec<$crate::flags::Flag> {
                #[allow(unused_mut)]
                let mut flags = Vec::new();
                $(flags.extend(<$flags as $crate::flags::Flags>::declared());)*
                $(
                    let field = stringify!($field);
                    let short = None $(.or(Some($short)))?;
                    let default = [$($default,)? ""][0];
                    let help = [$($help,)? ""][0];
                    flags.push($crate::flags::Flag::new::<$kind>(field, field, short, default, help));
                    $(flags.push($crate::flags::Flag::new::<$kind>(field, stringify!($other), None, "", ""));)?
                )*
                flags
            }

            fn take(&mut self, field: &str, value: &str) -> Option<$crate::flags::Taken> {
                $(if let Some(taken) = self.$group.take(field, value) {
                    return Some(taken);
                })*
                match field {
                    $(stringify!($field) => Some(<$kind as $crate::flags::Kind>::take(&mut self.$field, value)),)*
                    _ => None,
                }
            }
        }
    };
}

/// An invalid command line.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FlagError {
    #[error("bad flag syntax: --{text}")]
    BadSyntax { text: String },
    #[error("unknown flag: --{name}")]
    Unknown { name: String },
    #[error("flag needs an argument: --{name}")]
    MissingValue { name: String },
    #[error("unknown shorthand flag: '{letter}' in -{rest}")]
    UnknownShort { letter: char, rest: String },
    #[error("flag needs an argument: '{letter}' in -{rest}")]
    MissingShortValue { letter: char, rest: String },
    #[error("invalid argument {value:?} for {flag:?} flag: {reason}")]
    InvalidValue { value: String, flag: String, reason: String },
}

/// The parsed flags and arguments of a command.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Parsed<F> {
    /// The flag values.
    pub flags: F,
    /// The positional arguments.
    pub args: Vec<String>,
    /// Whether `--help` was given.
    pub help: bool,
}

/// Parses a command's flags and arguments. If `interspersed` is false, flag parsing stops at the first positional
/// argument.
///
/// The error is the first line of Docker's message. The caller adds the usage text.
pub(crate) fn parse_flags<F: Flags>(words: &[String], interspersed: bool) -> Result<Parsed<F>, FlagError> {
    let mut flags = F::default();
    let mut take = |flag: &Flag, value: &str| flags.take(flag.field, value).unwrap_or(Ok(()));
    let mut parser =
        Parser { flags: &F::declared(), take: &mut take, rest: words.iter(), args: Vec::new(), help: false };
    parser.run(interspersed)?;

    let Parser { args, help, .. } = parser;
    Ok(Parsed { flags, args, help })
}

struct Parser<'a> {
    flags: &'a [Flag],
    take: &'a mut dyn FnMut(&Flag, &str) -> Taken,
    rest: std::slice::Iter<'a, String>,
    args: Vec<String>,
    help: bool,
}

impl Parser<'_> {
    fn run(&mut self, interspersed: bool) -> Result<(), FlagError> {
        while let Some(word) = self.rest.next() {
            if word == "--" {
                self.args.extend(self.rest.by_ref().cloned());
            } else if let Some(long) = word.strip_prefix("--") {
                self.long(long)?;
            } else if word.len() > 1 && word.starts_with('-') {
                self.short(&word[1..])?;
            } else {
                self.args.push(word.clone());
                if !interspersed {
                    self.args.extend(self.rest.by_ref().cloned());
                }
            }
        }

        Ok(())
    }

    /// Parses `--NAME` or `--NAME=VALUE`, given without the dashes.
    fn long(&mut self, text: &str) -> Result<(), FlagError> {
        let (name, value) = match text.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (text, None),
        };
        if name.is_empty() || name.starts_with('-') {
            return Err(FlagError::BadSyntax { text: text.to_owned() });
        }

        let Some(flag) = self.flags.iter().find(|flag| flag.name == name) else {
            if name == "help" {
                self.help = value.is_none_or(|value| parse_bool(value).unwrap_or(false));
                return Ok(());
            }
            return Err(FlagError::Unknown { name: name.to_owned() });
        };

        match value {
            Some(value) => self.set(flag, value),
            None if flag.is_boolean() => self.set(flag, "true"),
            None => {
                let value = self.rest.next().ok_or_else(|| FlagError::MissingValue { name: name.to_owned() })?;
                self.set(flag, value)
            }
        }
    }

    /// Parses a group of short flags such as `-itp80`, given without the dash. A flag with a value ends the group.
    fn short(&mut self, cluster: &str) -> Result<(), FlagError> {
        for (at, letter) in cluster.char_indices() {
            let tail = &cluster[at + letter.len_utf8()..];
            let Some(flag) = self.flags.iter().find(|flag| flag.short == Some(letter)) else {
                if letter == 'h' {
                    self.help = true;
                    return Ok(());
                }
                return Err(FlagError::UnknownShort { letter, rest: cluster[at..].to_owned() });
            };

            if let Some(value) = tail.strip_prefix('=') {
                return self.set(flag, value);
            } else if flag.is_boolean() {
                self.set(flag, "true")?;
            } else if !tail.is_empty() {
                return self.set(flag, tail);
            } else {
                let Some(value) = self.rest.next() else {
                    return Err(FlagError::MissingShortValue { letter, rest: cluster[at..].to_owned() });
                };
                return self.set(flag, value);
            }
        }
        Ok(())
    }

    fn set(&mut self, flag: &Flag, value: &str) -> Result<(), FlagError> {
        (self.take)(flag, value).map_err(|reason| FlagError::InvalidValue {
            value: value.to_owned(),
            flag: flag.display_name(),
            reason,
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    crate::flags! { struct Streams;
        interactive ('i'): bool;
        tty ('t'): bool;
    }

    crate::flags! { struct Example;
        ..streams: Streams;
        publish | open ('p'): List;
        replicas: Option<u64>;
        r#type: String = "replicated";
    }

    fn parse_line(line: &str, interspersed: bool) -> Result<Parsed<Example>, String> {
        let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        parse(&args, interspersed)
    }

    #[test]
    fn short_flags_combine_and_take_attached_values() {
        let parsed = parse_line("-itp80:80 -p=81:81 --publish 82 --open 83 image -t", false).unwrap();
        assert!(parsed.flags.streams.interactive && parsed.flags.streams.tty);
        assert_eq!(parsed.flags.publish, ["80:80", "81:81", "82", "83"]);
        assert_eq!(parsed.args, ["image", "-t"]);
    }

    #[test]
    fn flags_may_follow_arguments_where_the_command_allows_it() {
        let Parsed { flags, args, .. } = parse_line("a --tty --tty=false b --replicas=3 -- --x", true).unwrap();
        assert_eq!(args, ["a", "b", "--x"]);
        assert!(!flags.streams.tty);
        assert_eq!((flags.replicas, flags.r#type.as_str()), (Some(3), "replicated"));
        assert_eq!(parse_line("", true).unwrap().flags.replicas, None);
    }

    #[test]
    fn error_messages_match_docker() {
        let error = |line: &str| parse_line(line, true).unwrap_err();
        assert_eq!(error("--nope"), "unknown flag: --nope");
        assert_eq!(error("-tz"), "unknown shorthand flag: 'z' in -z");
        assert_eq!(error("--type"), "flag needs an argument: --type");
        assert_eq!(error("-p"), "flag needs an argument: 'p' in -p");
        assert_eq!(
            error("--replicas x"),
            "invalid argument \"x\" for \"--replicas\" flag: strconv.ParseUint: parsing \"x\": invalid syntax"
        );
        assert_eq!(
            error("--tty=x"),
            "invalid argument \"x\" for \"-t, --tty\" flag: strconv.ParseBool: parsing \"x\": invalid syntax"
        );
    }

    proptest! {
        #[test]
        fn parsing_never_panics(args in proptest::collection::vec("-{0,3}[a-z=]{0,6}.{0,3}", 0..6)) {
            let _ = parse::<Example>(&args, true);
        }
    }
}
