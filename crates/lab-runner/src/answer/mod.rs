//! What a student's commands meant.
//!
//! IDs, tokens and addresses differ between the student's cluster and the grader's. While the student types, the lab finds the
//! words that could be such a value ([`mention`]), looks them up in its [`inventory`], and records a description such as `the node
//! worker4`. The grader looks up that description in its own inventory (`binding`). For a sheet that was written by hand, the
//! evidence is the output that the student pasted (`pasted`). If there is no evidence and the mark could depend on it, the teacher
//! is asked ([`doubt`]).

pub(crate) mod binding;
pub mod borrowed;
pub mod classify;
pub mod doubt;
pub mod inventory;
pub mod mention;
mod pasted;

#[cfg(test)]
mod tests;
