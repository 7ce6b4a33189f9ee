//! A class whose labs run on the teacher's machine. All students are made up.
#![allow(clippy::unwrap_used)]

/// Skips the test unless this machine can host a class.
macro_rules! needs_host {
    ($($more:tt)*) => {
        needs!(Root, Cgroups, LoopDevices, Program("mke2fs") $($more)*, Time);
        if !crate::support::has_web_libraries() {
            return;
        }
    };
}

mod client;
mod confinement;
mod exam;
mod workshop;

use serde_json::{Value, json};

use crate::support::{Account, users};
use client::Host;

const ROSTER: &str = "id,name,email\nada,Ada Quill,ada@example.edu\nbob,Bob Marsh,bob@example.edu\n";

/// Returns root, who has a roster.
fn teacher() -> Account {
    let teacher = Account::new(users().remove(0));
    teacher.write("roster.csv", ROSTER);
    teacher
}

/// Runs `class open --host` with these arguments, on any free port.
fn host(teacher: &Account, arguments: &str) -> Host {
    host_at(teacher, arguments, "127.0.0.1:0")
}

fn host_at(teacher: &Account, arguments: &str, address: &str) -> Host {
    let line = format!("class open --host --listen {address} {arguments}");
    Host::open(teacher.command(&Vec::from_iter(line.split(' '))))
}

/// Returns the address of a lab of the book that starts with a swarm.
fn chapter() -> Value {
    json!({ "chapter": "chapter-3" })
}
