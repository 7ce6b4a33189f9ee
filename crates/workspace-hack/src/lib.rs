//! Depends on every library that the workspace uses, and has no code.
//!
//! Cargo enables only the features that the selected crates ask for, so `cargo test -p CRATE` would compile most libraries
//! again. With this crate as a dev-dependency, every selection asks for the same ones.
