//! What can be wrong with a single instruction. The messages match Docker's, except for features that need BuildKit.

/// Why an instruction can't be parsed or applied.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)] // the messages describe the variants
pub enum InstructionError {
    #[error(transparent)]
    Lines(#[from] crate::Error),
    #[error("expected exactly one instruction")]
    NotOneInstruction,
    #[error("unknown instruction: {keyword}{}", did_you_mean(*.suggestion))]
    UnknownInstruction { keyword: String, suggestion: Option<&'static str> },
    #[error("unknown flag: {0}")]
    UnknownFlag(String),
    #[error("the --{flag} option requires BuildKit, which this engine does not have: {instead}")]
    BuildKitFlag { flag: String, instead: &'static str },
    #[error("here-documents require BuildKit, which this engine does not have: {instead}")]
    Heredoc { instead: &'static str },
    #[error("failed to process {word:?}: {source}")]
    Expansion { word: String, source: ExpansionError },

    // The number and form of the arguments. A `&'static str` is the instruction's keyword.
    #[error("{0} requires at least one argument")]
    NeedsArguments(&'static str),
    #[error("{0} requires exactly one argument")]
    NeedsOneArgument(&'static str),
    #[error("{0} must have two arguments")]
    NeedsValue(&'static str),
    #[error("{0} requires at least two arguments, but none were provided")]
    NeedsSource(&'static str),
    #[error("{0} requires at least two arguments, but only one was provided. Destination could not be determined")]
    NeedsDestination(&'static str),
    #[error("{0} names can not be blank")]
    BlankName(&'static str),
    #[error("Syntax error - can't find = in {0:?}. Must be of the form: name=value")]
    MissingEquals(String),

    // Particular instructions.
    #[error("FROM requires either one or three arguments")]
    MalformedFrom,
    #[error("invalid name for build stage: {0:?}, name can't start with a number or contain symbols")]
    InvalidStageName(String),
    #[error("SHELL requires the arguments to be in JSON form")]
    ShellNotJson,
    #[error("VOLUME specified can not be an empty string")]
    EmptyVolume,
    #[error("invalid containerPort: {0}")]
    InvalidPort(String),
    #[error("Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed")]
    ChainedTrigger,
    #[error("{0} isn't allowed as an ONBUILD trigger")]
    ForbiddenTrigger(String),
    #[error("{0} is not a valid change command")]
    ForbiddenChange(String),

    // `HEALTHCHECK`.
    #[error("HEALTHCHECK NONE takes no arguments")]
    ArgumentsAfterNone,
    #[error("Missing command after HEALTHCHECK CMD")]
    MissingHealthCommand,
    #[error("Unknown type {0:?} in HEALTHCHECK (try CMD)")]
    UnknownHealthType(String),
    #[error("--retries must be a whole number (not {text:?})")]
    InvalidRetries { text: String, source: std::num::ParseIntError },
    #[error("time: invalid duration {text:?} for --{flag}")]
    InvalidDuration { flag: String, text: String },
    #[error("Interval {flag:?} cannot be less than 1ms")]
    DurationTooShort { flag: String },
}

/// Why the variables and quotes in a word can't be expanded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)] // the messages describe the variants
pub enum ExpansionError {
    #[error("unexpected end of statement while looking for matching single-quote")]
    UnclosedSingleQuote,
    #[error("unexpected end of statement while looking for matching double-quote")]
    UnclosedDoubleQuote,
    #[error("syntax error: missing '}}'")]
    UnclosedBrace,
    #[error("syntax error: bad substitution")]
    BadSubstitution,
    #[error("unsupported modifier ({0}) in substitution")]
    UnsupportedModifier(char),
    /// The variable in `${NAME:?message}` isn't set.
    #[error("{name}: {}", if .message.is_empty() { "is not allowed to be unset" } else { .message })]
    Unset { name: String, message: String },
    #[error("variables are nested too deeply")]
    TooDeep,
    #[error("the expanded text is longer than {max_bytes} bytes")]
    TooLong { max_bytes: usize },
}

fn did_you_mean(suggestion: Option<&str>) -> String {
    suggestion.map(|keyword| format!(" (did you mean {keyword}?)")).unwrap_or_default()
}
