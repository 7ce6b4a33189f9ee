//! The crate's integration tests. As one program, they link once and run side by side.

mod assemble;
mod diagnosis;
mod objects;
mod optional;
mod parser;
mod progress;
mod schema;
mod step_judge;
