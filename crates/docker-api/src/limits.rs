//! Size limits for untrusted input. Clients and nodes share them, so a node can read any request that a client can
//! send.

/// The maximum size of a JSON request body.
///
/// Docker has no explicit limit for most routes. A service spec that uses every field is under 64 KiB, and a 500 KiB
/// secret or config is 667 KiB in base64, so 4 MiB is enough for either request. 4 MiB is also the size of the largest
/// message that the swarm store accepts.
pub const MAX_JSON_BODY: usize = 4 * 1024 * 1024;

/// The maximum size of a `docker load` archive. The archive is streamed to disk, so this limits disk use, not memory.
pub const MAX_IMAGE_ARCHIVE: u64 = 8 * 1024 * 1024 * 1024;

/// The maximum size of a JSON response that a client buffers. `docker service ps` for 10,000 tasks is about 20 MiB.
pub const MAX_JSON_RESPONSE: usize = 256 * 1024 * 1024;

/// The maximum length of a query string in bytes.
pub const MAX_QUERY: usize = 64 * 1024;

/// The maximum number of `key=value` pairs in a query string.
pub const MAX_QUERY_PAIRS: usize = 256;

/// The maximum length of the `filters` JSON document in bytes.
pub const MAX_FILTERS: usize = 32 * 1024;

/// The maximum number of values in a `filters` document, across all keys.
pub const MAX_FILTER_VALUES: usize = 1024;

/// The maximum payload of one multiplexed frame. Engines write at most 16 KiB per frame for logs and 32 KiB for attach,
/// so a header above this limit indicates a corrupt stream.
pub const MAX_FRAME: usize = 16 * 1024 * 1024;

/// The maximum length of a line in a JSON stream (`events`, `load`, `stats`).
pub const MAX_STREAM_LINE: usize = 1024 * 1024;

/// The maximum size of a secret (SwarmKit's `MaxSecretSize`).
pub const MAX_SECRET: usize = 500 * 1024;

/// The maximum size of a config (SwarmKit's `MaxConfigSize`).
pub const MAX_CONFIG: usize = 1000 * 1024;
