//! The crate's integration tests. As one program, they link once and run side by side.

mod bridge;
mod dns;
mod encrypted;
mod inspect;
mod kernel;
mod model;
mod overlay;
mod overlay_lab;
mod overlay_services;
mod reexec;
mod rules;
mod throughput;
