//! Tests that send requests to the control API and compare its errors with Docker's.

mod attachments;
mod cluster_and_nodes;
mod fixture;
mod networks;
mod objects;
mod services;
