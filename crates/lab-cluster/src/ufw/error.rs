//! Why a `ufw` command fails. The messages that begin with a capital letter and name no remedy are the real program's.

use std::io;
use std::path::PathBuf;

/// The reason that follows `ERROR: `.
#[derive(Debug, thiserror::Error)]
pub enum UfwError {
    #[error("not enough args")]
    NoArguments,
    #[error("Invalid syntax")]
    Syntax,
    #[error("Wrong number of arguments")]
    ArgumentCount,
    #[error("Improper rule syntax")]
    RepeatedClause,
    #[error("Invalid token '{0}'")]
    Token(String),
    #[error("Need 'to' or 'from' clause")]
    NoAddress,
    #[error("Need 'from' or 'to' with 'port'")]
    PortWithoutAddress,
    #[error("Invalid interface clause")]
    InterfaceClause,
    #[error("Bad interface name")]
    Interface,
    #[error("Option 'comment' missing required argument")]
    NoComment,
    #[error("Bad port")]
    ShortPort,
    #[error("Bad port '{0}'")]
    Port(String),
    #[error("Port ranges must be numeric")]
    NamedRange,
    #[error("Must specify 'tcp' or 'udp' with multiple ports")]
    PortsWithoutProtocol,
    #[error("Unsupported protocol '{0}'")]
    Protocol(String),
    #[error("Invalid port with protocol '{0}'")]
    PortlessProtocol(&'static str),
    #[error("Protocol mismatch with specified protocol {0}")]
    ProtocolMismatch(&'static str),
    #[error("Bad {0} address")]
    Address(&'static str),
    #[error("Mixed IP versions for 'from' and 'to'")]
    MixedFamilies,
    #[error("Could not find a profile matching '{0}'")]
    Profile(String),
    #[error("Cannot insert rule at position '{0}'")]
    PositionBelowOne(String),
    #[error("Invalid position '{0}'")]
    Position(usize),
    #[error("Could not find rule '{0}'")]
    NoSuchRule(usize),

    #[error("this node's ufw is a stand-in, which doesn't support '{0}'. `ufw help` lists what it can do")]
    Unsupported(String),
    #[error("a comment must be one line of at most {0} bytes")]
    Comment(usize),
    #[error("this stand-in for ufw keeps at most {0} rules for each IP version. Delete some, or use port ranges")]
    TooManyRules(usize),
    #[error("this stand-in for ufw works only in a lab's node. Open one with `swarmlab shell`")]
    OutsideNode,
    #[error("can't {verb} {}: {source}", path.display())]
    File { verb: &'static str, path: PathBuf, source: io::Error },
    #[error("{}, line {line}: {source}. Correct that line, or start over with `ufw reset`", path.display())]
    Damaged { path: PathBuf, line: usize, source: Box<UfwError> },
    #[error("IPv4 addresses belong in user.rules, and IPv6 addresses in user6.rules")]
    OtherFamily,
    #[error("format version {0} needs a newer swarmlab")]
    Newer(String),
    #[error("can't use this node's nftables: {0}. Run `swarmlab doctor` on your own machine")]
    Kernel(#[from] netlink::Error),
}
