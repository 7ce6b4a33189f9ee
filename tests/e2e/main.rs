//! End-to-end tests that run the real binary with real namespaces and processes, with one module per topic.
//!
//! They clean up after themselves and only need unprivileged user namespaces. When run as root, every test that
//! iterates over users runs twice: as root and as an ordinary user.
//!
//! A test that boots a cluster starts with `needs!(Namespaces)`, and names there whatever else it needs.
#![allow(clippy::disallowed_methods)]

#[macro_use]
extern crate test_skip;

mod access_keys;
mod accidents;
mod addresses;
mod browser_clicks;
mod build;
mod check_waits;
mod classroom;
mod clients;
mod confinement;
mod connections;
mod console;
mod container;
mod container_logs;
mod container_settings;
mod course_systems;
mod crashes;
mod daemon;
mod daemon_json;
mod daemon_log;
mod delivery;
mod diagnoses;
mod encrypted;
mod engine_resources;
mod fault;
mod firewall;
mod forward;
mod frozen;
mod homework;
mod host;
#[macro_use]
mod hosted;
mod hostile;
mod housekeeping;
mod image;
mod image_cache;
mod journey;
mod learn;
mod learner;
mod live_class;
mod local_network;
mod managers;
mod marking;
mod net;
mod network;
mod node;
mod optional;
mod overlay_disks;
#[cfg(feature = "docker")]
mod own_docker;
mod pace;
mod partition;
mod path_arguments;
mod persistence;
mod picture;
mod platforms;
mod playground;
mod practice;
mod prepared;
mod private_machine;
mod reading;
mod reference_pages;
mod registry;
mod release_0_1_0;
mod release_0_2_0;
mod release_0_3_0;
mod release_e53e8ebc;
mod remedies;
mod remote;
mod remote_clients;
mod run_output;
mod runner;
mod sandbox;
mod secret;
mod serve;
mod server;
mod service;
mod shop;
mod support;
mod swarm;
mod tablets;
mod terminal;
mod tutorials;
mod two_machines;
mod volume;
mod web;
mod work;
mod workbench;
