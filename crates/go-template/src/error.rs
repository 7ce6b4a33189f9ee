//! The errors of parsing and running a template, in Go's words.

/// An error and its place in the template.
#[derive(Debug)]
pub(crate) enum Error {
    Syntax { line: usize, reason: SyntaxError },
    Exec { line: usize, column: usize, text: String, reason: ExecError },
    Exhausted { steps: usize, bytes: usize },
}

impl Error {
    /// Returns Go's message for this error in the template called `name`.
    pub fn message(&self, name: &str) -> String {
        match self {
            Self::Syntax { line, reason } => format!("template: {name}:{line}: {reason}"),
            Self::Exec { line, column, text, reason } => {
                format!("template: {name}:{line}:{column}: executing {name:?} at <{text}>: {reason}")
            }
            Self::Exhausted { steps, bytes } => {
                format!("template: {name}:1: executing {name:?}: more than {steps} steps or {bytes} bytes")
            }
        }
    }
}

/// The reason why a template can't be parsed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SyntaxError {
    #[error("unclosed comment")]
    UnclosedComment,
    #[error("comment ends before closing delimiter")]
    TextAfterComment,
    #[error("unexpected right paren")]
    UnmatchedParen,
    #[error("unclosed action")]
    UnclosedAction,
    #[error("expected :=")]
    LoneColon,
    #[error("unexpected \"{c}\" in operand")]
    UnexpectedBrace { c: char },
    #[error("unexpected {other:?} in command")]
    UnexpectedCharacter { other: char },
    #[error("unterminated raw quoted string")]
    UnclosedRawString,
    #[error("unterminated character constant")]
    UnclosedCharacter,
    #[error("malformed character constant: {text}")]
    MalformedCharacter { text: String },
    #[error("bad number syntax: {text:?}")]
    MalformedNumber { text: String },
    #[error("unterminated quoted string")]
    UnclosedString,
    #[error("longer than {limit} bytes")]
    TooLong { limit: usize },
    #[error("nesting deeper than {limit}")]
    TooDeep { limit: usize },
    #[error("unexpected token in {context}")]
    UnexpectedToken { context: String },
    #[error("unexpected EOF")]
    UnexpectedEof,
    #[error("missing value for {context}")]
    MissingValue { context: String },
    #[error("non executable command in pipeline stage 2")]
    NotExecutable,
    #[error("undefined variable {name:?}")]
    UndefinedVariable { name: String },
    #[error("function {word:?} not defined")]
    UndefinedFunction { word: String },
    #[error("unexpected token in operand")]
    UnexpectedOperand,
    #[error("unexpected . after term {term:?}")]
    FieldOfLiteral { term: String },
    #[error("unexpected {{{{end}}}}")]
    UnexpectedEnd,
    #[error("unexpected {{{{else}}}}")]
    UnexpectedElse,
    #[error("expected end; found {{{{else}}}}")]
    SecondElse,
    #[error("{{{{{0}}}}} outside {{{{range}}}}")]
    OutsideRange(String),
    #[error("{{{{{0}}}}} is not supported by this program")]
    Unsupported(String),
}

/// The reason why an action failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExecError {
    #[error("range can't iterate over {value}")]
    NotIterable { value: String },
    #[error("error calling {name}: {reason}")]
    Call {
        name: String,
        #[source]
        reason: Box<FunctionError>,
    },
    #[error("can't give argument to non-function {text}")]
    NotAFunction { text: String },
    #[error("expected string; found {text}")]
    NotAString { text: String },
    #[error("error calling {name}: {reason}")]
    CustomCall { name: String, reason: String },
    #[error("can't use function {name} as an argument: wrap the call in parentheses")]
    FunctionAsArgument { name: String },
    #[error("nil data; no entry for key {name:?}")]
    NilData { name: String },
    #[error("nil pointer evaluating {type_name}.{name}")]
    NilPointer { type_name: &'static str, name: String },
    #[error("can't evaluate field {name} in type {type_name}")]
    NoSuchField { name: String, type_name: &'static str },
    #[error("{message}")]
    Absent { message: String },
    #[error("map has no entry for key {name:?}")]
    NoSuchKey { name: String },
    #[error(transparent)]
    Function(#[from] FunctionError),
}

/// The reason why a built-in function failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FunctionError {
    #[error("function {name:?} not defined")]
    Undefined { name: String },
    #[error("wrong number of args for {name}: want {want} got {got}")]
    ArgumentCount { name: String, want: usize, got: usize },
    #[error("wrong number of args for {name}: want at least {want} got {got}")]
    TooFewArguments { name: String, want: usize, got: usize },
    #[error("wrong type for value; expected {want}; got {got}")]
    ArgumentType { want: &'static str, got: &'static str },
    #[error("len of nil pointer")]
    LengthOfNil,
    #[error("len of type {type_name}")]
    NoLength { type_name: &'static str },
    #[error("index out of range: {index}")]
    OutOfRange { index: String },
    #[error("index of untyped nil")]
    IndexOfNil,
    #[error("value has type {type_name}; should be string")]
    MapKey { type_name: &'static str },
    #[error("can't index item of type {type_name}")]
    NotIndexable { type_name: &'static str },
    #[error("cannot index slice/array with type {type_name}")]
    ListKey { type_name: &'static str },
    #[error("can't slice item of type {type_name}")]
    NotSliceable { type_name: &'static str },
    #[error("invalid slice index: {from} > {to}")]
    ReversedSlice { from: usize, to: usize },
    #[error("non-comparable type")]
    NotComparable,
    #[error("incompatible types for comparison")]
    Incompatible,
    #[error("invalid type for comparison")]
    NotOrdered,
}

impl FunctionError {
    /// Returns whether Go finds this error before it calls the function.
    pub fn is_about_arguments(&self) -> bool {
        matches!(
            self,
            Self::ArgumentCount { .. }
                | Self::TooFewArguments { .. }
                | Self::ArgumentType { .. }
                | Self::Undefined { .. }
        )
    }
}
