//! Tests that run gossip nodes on a simulated network in virtual time.

mod net;

mod convergence;
mod hostile;
mod lifecycle;
