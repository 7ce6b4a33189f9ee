//! Wire formats of the Docker Engine HTTP API, shared by clients and nodes.
//!
//! This crate covers query parameters ([`query`]), `filters` ([`filters`]), the error body ([`ErrorBody`]), API
//! versions ([`version`]), the multiplexed log and attach stream ([`frame`]), timestamps ([`time`]) and size limits
//! ([`limits`]).
//!
//! It does no I/O and knows nothing about registry credentials or the meaning of objects. The routes, and the
//! conversion of JSON objects to swarmlab's types, are in `engine-api`.

mod error;
pub mod filters;
pub mod frame;
pub mod limits;
pub mod query;
pub mod time;
pub mod version;

pub use error::ErrorBody;
pub use filters::{FilterError, Filters};
pub use query::{Query, QueryError, QueryParams};
pub use version::ApiVersion;

/// The response header in which swarmlab's engine sends a warning, where Docker's response has no field for one.
pub const WARNING_HEADER: &str = "swarmlab-warning";
