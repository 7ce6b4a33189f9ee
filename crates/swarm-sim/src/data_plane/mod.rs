//! Each host's data plane: a model [`kernel`], and a [`daemon`] that reconciles it with gossip and the managers'
//! assignments, using the same plans as a real node ([`network_plan`]).
//!
//! A daemon runs a pass at each periodic check if its inputs have changed. Two kinds of fault are injected, from a
//! separate random source. The daemon can crash partway through a pass, so that its successor finds a half-configured
//! kernel. Entries, links or tables can also be deleted manually, which the next audit repairs.
//!
//! After each pass, the simulator checks that another pass would change nothing. [`walk`] checks where packets go.

mod daemon;
mod kernel;
mod walk;

use std::collections::BTreeSet;
use std::time::Duration;

use network_plan::overlay::{BRIDGE, VXLAN};
use network_plan::{Step, Underlay};
use swarm_gossip::view::network_view;
use swarm_types::*;

use crate::digest::Digest;
use crate::endpoints::{self, Local};
use crate::gossip::{HostGossip, Talk, address};
use crate::host::Host;
use daemon::{Daemon, Knowledge, Stop, Work};
use kernel::Kernel;

const PORT: u16 = 4789;
/// How long a newly started daemon leaves the existing state untouched, as on a real node.
const HOLD: Duration = Duration::from_secs(2);
/// How often the daemon compares the kernel with the desired state, as on a real node.
const AUDIT: Duration = Duration::from_secs(30);
/// On average, one pass in `CRASH_ONE_IN` ends in a crash, and one check in `DRIFT_ONE_IN` injects a manual change.
const DEATHS: u64 = 6;
const DRIFTS: u64 = 12;
/// A crashing daemon executes fewer steps than this.
const LONGEST: u64 = 60;

/// One host's data plane.
#[derive(Default)]
pub(crate) struct Plane {
    kernel: Kernel,
    daemon: Daemon,
    /// The node, process incarnation and boot that this state belongs to.
    node: Option<NodeId>,
    life: u64,
    boots: u64,
    since: Timestamp,
    audited: Timestamp,
    /// The change counters of the inputs to the last pass.
    seen: Option<(u64, u64, u64)>,
    /// The networks that were unavailable in the last pass.
    again: BTreeSet<NetworkId>,
    /// The networks that were changed manually since the last audit.
    drifted: BTreeSet<NetworkId>,
    /// Whether the daemon has applied everything that the host knows.
    pub follows: bool,
}

pub(crate) struct Planes {
    pub hosts: Vec<Plane>,
    random: IdSource,
    digest: Digest,
}

impl Planes {
    pub fn new(seed: u64, hosts: usize) -> Self {
        Self {
            hosts: (0..hosts).map(|_| Plane::default()).collect(),
            // Keep this random stream independent of those that the world and gossip derive from the same seed.
            random: IdSource::from_seed(seed ^ 0x0e1a_4000_0e1a_4000),
            digest: Digest::default(),
        }
    }

    /// Runs a pass on every daemon. `faults` enables fault injection, and `at_rest` forces a full audit.
    pub fn follow(
        &mut self,
        talk: &Talk,
        hosts: &[Host],
        now: Timestamp,
        faults: bool,
        at_rest: bool,
    ) -> Result<(), String> {
        for (number, host) in hosts.iter().enumerate() {
            let (Some(plane), Some(member)) = (self.hosts.get_mut(number), talk.members.get(number)) else { continue };
            let mut fate = Fate { random: &mut self.random, faults, made: 0 };
            plane
                .turn(&Turn { number, host, member, now, at_rest }, &mut fate)
                .map_err(|reason| format!("host {number}'s data plane: {reason}"))?;
            self.digest.add(fate.made);
        }
        Ok(())
    }

    /// Returns a digest of the executed steps.
    pub fn digest(&self) -> u64 {
        self.digest.value()
    }
}

/// The state of a host at the time of a pass.
struct Turn<'a> {
    number: usize,
    host: &'a Host,
    member: &'a HostGossip,
    now: Timestamp,
    at_rest: bool,
}

/// Decides which faults occur during a pass.
struct Fate<'a> {
    random: &'a mut IdSource,
    faults: bool,
    /// The number of steps executed.
    made: u64,
}

impl Fate<'_> {
    /// Returns `true` once in `times` calls on average, if faults are enabled.
    fn strikes(&mut self, times: u64) -> bool {
        self.faults && self.random.below(times) == 0
    }
}

impl Plane {
    fn turn(&mut self, turn: &Turn<'_>, fate: &mut Fate<'_>) -> Result<(), String> {
        let Turn { number, host, member, now, at_rest } = *turn;
        let local = self.world_goes_on(host, member);
        let Some(gossip) = &member.gossip else {
            self.follows = false;
            return Ok(());
        };
        if fate.strikes(DRIFTS) {
            self.drift(fate.random);
        }
        let holds = now.since(member.since) < HOLD;
        let audit = !holds && (at_rest || now.since(self.audited) >= AUDIT);
        let seen = (host.runtime.changes(), host.facts.changes, member.heard);
        if self.seen == Some(seen) && self.again.is_empty() && !audit {
            return Ok(());
        }
        let (addr, id) = (address(number), host.node);
        let me = NetworkPeer { id, name: String::new(), addr, data_path: addr.ip() };
        let peers = gossip.peers().cloned().chain([me]).map(|peer| (peer.id, peer)).collect();
        let view = |network| network_view(id, network, gossip.records(), &peers);
        let knowledge = Knowledge {
            underlay: Underlay { data_path: addr.ip(), port: PORT },
            networks: &host.facts.networks,
            attachments: &host.facts.attachments,
            local: &local,
            view: &view,
        };
        if fate.strikes(DEATHS) {
            let left = Some(fate.random.below(LONGEST));
            match self.work(&knowledge, left, fate, |work| work.turn(holds, audit)) {
                Ok(_) | Err(Stop::Died | Stop::Later) => {}
                Err(Stop::Wrong(why)) => return Err(why),
            }
            self.daemon = Daemon::default();
        }
        let again = self.work(&knowledge, None, fate, |work| match work.turn(holds, audit) {
            // A resource that one network was waiting for may have been released during the pass.
            Ok(again) if !again.is_empty() => work.turn(holds, audit),
            other => other,
        });
        self.again = again.map_err(|stop| format!("{stop:?}"))?;
        if !holds {
            for network in host.facts.networks.keys() {
                if self.again.contains(network) {
                    continue;
                }
                if let Some(step) = self.work(&knowledge, None, fate, |work| work.due(*network)).first() {
                    return Err(format!("network {network}: a step is still pending after a complete pass: {step:?}"));
                }
            }
        }
        (self.seen, self.follows) = (Some(seen), !holds);
        if audit {
            self.audited = now;
        }
        // Reconciling a network repairs all of its drift. A network that is only waiting for its last container to stop
        // is not reconciled.
        self.drifted.retain(|network| !host.facts.networks.contains_key(network));
        Ok(())
    }

    fn work<T>(
        &mut self,
        knowledge: &Knowledge<'_>,
        left: Option<u64>,
        fate: &mut Fate<'_>,
        what: impl FnOnce(&mut Work<'_>) -> T,
    ) -> T {
        let mut work = Work { daemon: &mut self.daemon, kernel: &mut self.kernel, knowledge, left, made: 0 };
        let done = what(&mut work);
        fate.made += work.made;
        done
    }

    /// Applies the changes that happen outside the daemon: reboots, daemon restarts, and containers starting and
    /// exiting. Returns the running containers.
    fn world_goes_on(&mut self, host: &Host, member: &HostGossip) -> Vec<Local> {
        if self.boots != host.boots {
            self.kernel = Kernel::default();
        }
        if self.life != host.life || self.boots != host.boots || self.since != member.since {
            (self.daemon, self.seen, self.drifted) = (Daemon::default(), None, BTreeSet::new());
        }
        if self.node != Some(host.node) {
            // A node tears down its networks when it leaves the swarm.
            self.kernel = Kernel::default();
        }
        (self.node, self.life, self.boots, self.since) = (Some(host.node), host.life, host.boots, member.since);
        let local: Vec<Local> = endpoints::local(host);
        self.kernel.run(&local.iter().map(|one| one.container.clone()).collect());
        local
    }

    /// Injects a random manual change into one network's namespace.
    fn drift(&mut self, random: &mut IdSource) {
        let count = self.kernel.overlays.len() as u64;
        let Some(index) = usize::try_from(random.below(count.max(1))).ok() else { return };
        let Some((id, overlay)) = self.kernel.overlays.iter_mut().nth(index) else { return };
        let id = *id;
        self.drifted.insert(id);
        let cables: Vec<String> = overlay.cables.keys().cloned().collect();
        let cable = usize::try_from(random.below(cables.len().max(1) as u64)).ok().and_then(|n| cables.get(n)).cloned();
        let namespace = &mut overlay.namespace;
        match random.below(9) {
            0 => overlay.table = None,
            1 => drop(self.kernel.delete_link(id, VXLAN)),
            2 => drop(self.kernel.delete_link(id, BRIDGE)),
            3 => drop(namespace.set_down(if random.below(2) == 0 { VXLAN } else { BRIDGE })),
            4 => drop(cable.map(|cable| self.kernel.delete_link(id, &cable))),
            5 => drop(namespace.unplug(cable.as_deref().unwrap_or(VXLAN))),
            6 => drop(namespace.execute(&Step::Neighbors(
                VXLAN.into(),
                one_of(namespace.neighbors(VXLAN), random),
                vec![],
            ))),
            7 => {
                let entry = one_of(namespace.forwarding(VXLAN), random);
                drop(namespace.execute(&Step::Forwarding(VXLAN.into(), entry, vec![])));
            }
            _ => {
                let addresses = namespace.addresses_of(BRIDGE).iter().copied().collect();
                for cidr in one_of(addresses, random) {
                    drop(namespace.execute(&Step::RemoveAddress(BRIDGE.into(), cidr)));
                }
            }
        }
    }
}

fn one_of<T>(all: BTreeSet<T>, random: &mut IdSource) -> Vec<T> {
    let index = usize::try_from(random.below(all.len().max(1) as u64)).unwrap_or(0);
    all.into_iter().nth(index).into_iter().collect()
}
