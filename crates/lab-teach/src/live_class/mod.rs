//! The teacher's side of a live class: the server that `swarmlab class open` runs. The student's side is [`lab_learner::class`].

pub mod addresses;
pub mod open;
pub mod server;
pub mod store;
