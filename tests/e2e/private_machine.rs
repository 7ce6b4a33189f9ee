//! A helper for tests that use default ports and sockets, or run a daemon that changes the machine.
#![allow(clippy::unwrap_used)]

use std::net::Ipv4Addr;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use overlay_network::plan::{LinkKind, LinkPlan, NetPlan};
use overlay_network::{Cidr, NetNamespace};

/// The address that the book gives the reader's laptop.
const ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 168, 1, 5);

/// Runs `test` on a thread with its own network, which has no route out, and its own `/run`. The
/// processes and threads that it starts inherit those. Skips the test without root.
#[track_caller]
pub fn run(test: impl FnOnce() + Send) {
    needs!(Root);

    std::thread::scope(|scope| {
        scope.spawn(|| {
            enter();
            test();
        });
    });
}

/// Covers a directory with an empty one. Call it only inside [`run`].
pub fn hide(dir: &str) {
    mount(Some("tmpfs"), dir, Some("tmpfs"), MsFlags::empty(), Some("mode=755")).unwrap();
}

fn enter() {
    let none = None::<&str>;
    unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWNET).unwrap();
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none).unwrap();
    hide("/run");

    let mut lan = LinkPlan::new("lan0", LinkKind::Bridge);
    lan.addresses.extend(Cidr::new(ADDRESS, 24));
    let plan = NetPlan { links: vec![LinkPlan::new("lo", LinkKind::Existing), lan], ..NetPlan::default() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { NetNamespace::current()?.apply(&plan).await }).unwrap();
}
