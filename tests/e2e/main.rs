//! End-to-end tests: the real binary, real namespaces, real processes. One binary, one module per subject.
//!
//! They leave nothing behind and need nothing of the machine but unprivileged user namespaces. As root, every test
//! that speaks of users runs twice: as root and as an ordinary user.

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
