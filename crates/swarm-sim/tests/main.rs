//! The crate's integration tests. As one program, they link once and run side by side.

mod scenarios;
mod seeds;
