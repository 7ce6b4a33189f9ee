//! Parses template tokens into a syntax tree.

use super::Language;
use super::error::{Error, SyntaxError};
use super::functions;
use super::lex::{Kind, Token, lex, line_of};

/// The maximum nesting depth of blocks and parentheses.
const MAX_DEPTH: usize = 100;

#[derive(Debug, Clone)]
pub enum Node {
    Text(String),
    Action(Pipe),
    If { pipe: Pipe, then: Vec<Node>, otherwise: Vec<Node> },
    Range { pipe: Pipe, body: Vec<Node>, otherwise: Vec<Node> },
    With { pipe: Pipe, body: Vec<Node>, otherwise: Vec<Node> },
    Break,
    Continue,
}

/// A pipeline: `$a, $b := command | command`.
#[derive(Debug, Clone)]
pub struct Pipe {
    pub variables: Vec<String>,
    /// Whether the variables are assigned with `=` rather than declared with `:=`.
    pub assigns: bool,
    pub commands: Vec<Command>,
}

/// A function or value with its arguments.
#[derive(Debug, Clone)]
pub struct Command {
    pub args: Vec<Arg>,
    pub position: Position,
}

/// A position in the template and the text at that position, for error messages.
#[derive(Debug, Clone)]
pub struct Position {
    pub line: usize,
    pub column: usize,
    pub text: String,
}

#[derive(Debug, Clone)]
pub struct Arg {
    pub kind: ArgKind,
    pub fields: Vec<String>,
    pub position: Position,
}

#[derive(Debug, Clone)]
pub enum ArgKind {
    Dot,
    Nil,
    Bool(bool),
    Int(i64),
    Float(f64),
    Str(String),
    Variable(String),
    Function(String),
    Pipe(Box<Pipe>),
}

pub fn parse(text: &str, language: &Language<'_>) -> Result<Vec<Node>, Error> {
    let mut parser =
        Parser { text, language, tokens: lex(text)?, at: 0, variables: vec!["$".into()], depth: 0, ranges: 0 };
    let (nodes, end) = parser.list()?;
    match end {
        End::Eof => Ok(nodes),
        End::Closed => Err(parser.error(SyntaxError::UnexpectedEnd)),
        End::Else => Err(parser.error(SyntaxError::UnexpectedElse)),
    }
}

enum End {
    Eof,
    Closed,
    /// The parser has just consumed `else`.
    Else,
}

struct Parser<'a> {
    text: &'a str,
    language: &'a Language<'a>,
    tokens: Vec<Token>,
    at: usize,
    variables: Vec<String>,
    depth: usize,
    ranges: usize,
}

impl Parser<'_> {
    fn pos(&self) -> usize {
        self.tokens.get(self.at).map_or(self.text.len(), |token| token.pos)
    }

    fn error(&self, reason: SyntaxError) -> Error {
        let pos = self.tokens.get(self.at.saturating_sub(1)).map_or(0, |token| token.pos);
        Error::Syntax { line: line_of(self.text, pos), reason }
    }

    fn peek(&self) -> Option<&Kind> {
        self.tokens.get(self.at).map(|token| &token.kind)
    }

    fn next(&mut self) -> Option<Kind> {
        let kind = self.tokens.get(self.at).map(|token| token.kind.clone());
        self.at += 1;
        kind
    }

    fn skip_space(&mut self) {
        while self.peek() == Some(&Kind::Space) {
            self.at += 1;
        }
    }

    fn enter_nesting(&mut self) -> Result<(), Error> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(self.error(SyntaxError::TooDeep { limit: MAX_DEPTH }));
        }
        Ok(())
    }

    /// Parses text and actions up to `end`, `else` or the end of the template.
    fn list(&mut self) -> Result<(Vec<Node>, End), Error> {
        let mut nodes = Vec::new();
        while let Some(kind) = self.next() {
            if let Kind::Text(text) = kind {
                nodes.push(Node::Text(text));
                continue;
            }

            // Any other token opens an action, which may start with a keyword.
            self.skip_space();
            let word = match self.peek() {
                Some(Kind::Word(word)) => word.clone(),
                _ => String::new(),
            };
            match word.as_str() {
                "end" => {
                    self.at += 1;
                    self.close("end")?;
                    return Ok((nodes, End::Closed));
                }
                "else" => {
                    self.at += 1;
                    return Ok((nodes, End::Else));
                }
                "if" | "with" | "range" => {
                    self.at += 1;
                    nodes.push(self.control(&word)?);
                }
                "break" | "continue" => {
                    self.at += 1;
                    if self.ranges == 0 {
                        return Err(self.error(SyntaxError::OutsideRange(word)));
                    }
                    self.close(&word)?;
                    nodes.push(if word == "break" { Node::Break } else { Node::Continue });
                }
                "define" | "template" | "block" => return Err(self.error(SyntaxError::Unsupported(word))),
                _ => nodes.push(Node::Action(self.pipe(&Kind::Close, "command")?)),
            }
        }
        Ok((nodes, End::Eof))
    }

    fn close(&mut self, context: &str) -> Result<(), Error> {
        self.skip_space();
        match self.next() {
            Some(Kind::Close) => Ok(()),
            _ => Err(self.error(SyntaxError::UnexpectedToken { context: context.to_owned() })),
        }
    }

    /// Parses the rest of an `if`, `with` or `range` block, including its `end`.
    fn control(&mut self, word: &str) -> Result<Node, Error> {
        self.enter_nesting()?;
        let scope = self.variables.len();
        let pipe = self.pipe(&Kind::Close, word)?;

        // `break` and `continue` are allowed only in the body of a `range`.
        self.ranges += usize::from(word == "range");
        let (body, end) = self.list()?;
        self.ranges -= usize::from(word == "range");
        let otherwise = match end {
            End::Eof => return Err(self.error(SyntaxError::UnexpectedEof)),
            End::Closed => Vec::new(),
            End::Else => self.else_branch(word)?,
        };

        self.variables.truncate(scope);
        self.depth -= 1;
        Ok(match word {
            "if" => Node::If { pipe, then: body, otherwise },
            "with" => Node::With { pipe, body, otherwise },
            _ => Node::Range { pipe, body, otherwise },
        })
    }

    /// Parses the branch after `else`: `if ...`, `with ...`, or a list of nodes up to `end`.
    fn else_branch(&mut self, word: &str) -> Result<Vec<Node>, Error> {
        self.skip_space();
        if let Some(Kind::Word(next)) = self.peek()
            && next == word
            && word != "range"
        {
            self.at += 1;
            return Ok(vec![self.control(word)?]);
        }
        self.close("else")?;
        match self.list()? {
            (nodes, End::Closed) => Ok(nodes),
            (_, End::Else) => Err(self.error(SyntaxError::SecondElse)),
            (_, End::Eof) => Err(self.error(SyntaxError::UnexpectedEof)),
        }
    }

    /// Parses a pipeline, including its closing token.
    fn pipe(&mut self, close: &Kind, context: &str) -> Result<Pipe, Error> {
        self.enter_nesting()?;
        let (variables, assigns) = self.declaration(context)?;

        let mut commands = Vec::new();
        loop {
            self.skip_space();
            if self.peek() == Some(close) {
                self.at += 1;
                break;
            }
            commands.push(self.command(context)?);
            self.skip_space();
            match self.next() {
                Some(Kind::Pipe) => {}
                Some(kind) if kind == *close => break,
                _ => return Err(self.error(SyntaxError::UnexpectedToken { context: context.to_owned() })),
            }
        }

        if commands.is_empty() {
            return Err(self.error(SyntaxError::MissingValue { context: context.to_owned() }));
        }
        // Every later stage receives the piped value as an argument, so it must be a function call.
        if commands[1..].iter().any(|c| !matches!(c.args[0].kind, ArgKind::Function(_))) {
            return Err(self.error(SyntaxError::NotExecutable));
        }

        if !assigns {
            self.variables.extend(variables.iter().cloned());
        }
        self.depth -= 1;
        Ok(Pipe { variables, assigns, commands })
    }

    /// Parses `$a, $b :=` or `$a =` if the pipeline starts with it. Returns the variables, and whether they are
    /// assigned rather than declared.
    fn declaration(&mut self, context: &str) -> Result<(Vec<String>, bool), Error> {
        let start = self.at;
        let mut variables = Vec::new();
        loop {
            self.skip_space();
            let Some(Kind::Variable(name)) = self.peek().cloned() else {
                break;
            };
            self.at += 1;
            self.skip_space();
            variables.push(name);

            match self.next() {
                Some(Kind::Declare) => return Ok((variables, false)),
                Some(Kind::Assign) => {
                    if let Some(unknown) = variables.iter().find(|v| !self.variables.contains(v)) {
                        return Err(self.error(SyntaxError::UndefinedVariable { name: unknown.clone() }));
                    }
                    return Ok((variables, true));
                }
                // Only `range` takes a second variable.
                Some(Kind::Comma) if context == "range" && variables.len() < 2 => {}
                _ => break,
            }
        }

        // This isn't a declaration, so backtrack.
        self.at = start;
        Ok((Vec::new(), false))
    }

    fn command(&mut self, context: &str) -> Result<Command, Error> {
        let start = self.pos();
        let mut args = Vec::new();
        loop {
            self.skip_space();
            match self.peek() {
                None | Some(Kind::Close | Kind::Pipe | Kind::RightParen) => break,
                Some(_) => args.push(self.arg()?),
            }
        }
        if args.is_empty() {
            return Err(self.error(SyntaxError::MissingValue { context: context.to_owned() }));
        }
        let position = self.position(start, start);
        Ok(Command { args, position })
    }

    fn position(&self, start: usize, column_of: usize) -> Position {
        let line_start = self.text[..column_of].rfind('\n').map_or(0, |i| i + 1);
        let text = self.text[start..self.pos().max(start)].trim().to_owned();
        Position { line: line_of(self.text, column_of), column: column_of - line_start, text }
    }

    /// Parses a term and the chain of fields after it.
    fn arg(&mut self) -> Result<Arg, Error> {
        let start = self.pos();
        let mut fields = Vec::new();
        let kind = self.term(&mut fields)?;

        let mut last_field = start;
        while let Some(Kind::Field(name)) = self.peek().cloned() {
            last_field = self.pos();
            self.at += 1;
            fields.push(name);
        }
        let is_literal = matches!(kind, ArgKind::Int(_) | ArgKind::Float(_) | ArgKind::Str(_) | ArgKind::Bool(_));
        if is_literal && !fields.is_empty() {
            return Err(self.error(SyntaxError::FieldOfLiteral { term: self.text[start..last_field].to_owned() }));
        }

        // For a chain of fields such as `.A.B`, Go's error messages report the position of the second field.
        let is_chain = matches!(kind, ArgKind::Dot) && fields.len() > 1;
        let column = if is_chain { start + ".".len() + fields[0].len() } else { start };
        Ok(Arg { kind, fields, position: self.position(start, column) })
    }

    /// Parses one term. `.Name` is the dot with a first field, which is added to `fields`.
    fn term(&mut self, fields: &mut Vec<String>) -> Result<ArgKind, Error> {
        let kind = match self.next() {
            Some(Kind::Dot) => ArgKind::Dot,
            Some(Kind::Field(name)) => {
                fields.push(name);
                ArgKind::Dot
            }
            Some(Kind::Variable(name)) => {
                if !self.variables.contains(&name) {
                    return Err(self.error(SyntaxError::UndefinedVariable { name }));
                }
                ArgKind::Variable(name)
            }
            Some(Kind::Int(n)) => ArgKind::Int(n),
            Some(Kind::Float(n)) => ArgKind::Float(n),
            Some(Kind::Str(text)) => ArgKind::Str(text),
            Some(Kind::Char(c)) => ArgKind::Int(c as i64),
            Some(Kind::Word(word)) => match word.as_str() {
                "true" => ArgKind::Bool(true),
                "false" => ArgKind::Bool(false),
                "nil" => ArgKind::Nil,
                _ if functions::exists(&word, self.language) => ArgKind::Function(word),
                _ => return Err(self.error(SyntaxError::UndefinedFunction { word })),
            },
            Some(Kind::LeftParen) => ArgKind::Pipe(Box::new(self.pipe(&Kind::RightParen, "parenthesized pipeline")?)),
            _ => return Err(self.error(SyntaxError::UnexpectedOperand)),
        };
        Ok(kind)
    }
}
