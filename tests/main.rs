//! The tests of the book and of the source tree, which need no cluster.
#![allow(clippy::disallowed_methods)]

mod book;
mod exercises;
mod requirements;
mod tidy;
