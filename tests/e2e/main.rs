//! End-to-end tests that run the real binary with real namespaces and processes, with one module per topic.
//!
//! They clean up after themselves and only need unprivileged user namespaces. When run as root, every test that
//! iterates over users runs twice: as root and as an ordinary user.

mod build;
mod classroom;
mod clients;
mod confinement;
mod connections;
mod console;
mod container;
mod crashes;
mod daemon;
mod delivery;
mod elsewhere;
mod encrypted;
mod fault;
mod forward;
mod homework;
mod hostile;
mod image;
mod laptops;
mod learn;
mod lesson;
mod local_network;
mod managers;
mod net;
mod network;
mod node;
mod offer;
mod partition;
mod persistence;
mod prepared;
mod registry;
mod release_0_1_0;
mod remote;
mod room;
mod runner;
mod sandbox;
mod secret;
mod serve;
mod service;
mod support;
mod swarm;
mod terminal;
mod volume;
mod web;
