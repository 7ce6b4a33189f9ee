//! Tests that send requests to a store and compare the errors with Docker's.

mod attachments;
mod cluster_and_nodes;
mod fixture;
mod networks;
mod objects;
mod services;
