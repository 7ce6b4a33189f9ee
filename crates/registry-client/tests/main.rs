//! The crate's integration tests. As one program, they link once and run side by side.

mod distribution;
mod networks;
mod registry;
