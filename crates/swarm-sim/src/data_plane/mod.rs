//! Each host's data plane: a model [`kernel`], and a [`daemon`] that configures the kernel to match gossip and the
//! managers' assignments, using the same plans as a real node ([`network_plan`]).
//!
//! At each of the simulator's periodic checks, a daemon runs a reconciliation pass if its inputs have changed. Two
//! kinds of fault are injected, from a separate random source. The daemon can crash partway through a pass, so that the
//! restarted daemon finds a half-configured kernel. Entries, links or tables can also be deleted, as if by hand. The
//! daemon repairs them at its next audit, a periodic comparison of the kernel with the desired state.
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
use crate::gossip::{GossipSim, HostGossip, address};
use crate::host::Host;
use daemon::{Daemon, Inputs, Reconciler, Scope, Stop};
use kernel::Kernel;
pub(crate) use walk::PathError;

const PORT: u16 = 4789;
/// How long a newly started daemon leaves the kernel's existing network configuration untouched, as on a real node.
const STARTUP_HOLD: Duration = Duration::from_secs(2);
/// How often the daemon compares the kernel with the desired state, as on a real node.
const AUDIT_INTERVAL: Duration = Duration::from_secs(30);
/// The average fault rates. The daemon crashes once per `CRASH_ONE_IN` reconciliation passes. A manual change to the
/// kernel is simulated once per `DRIFT_ONE_IN` periodic checks.
const CRASH_ONE_IN: u64 = 6;
const DRIFT_ONE_IN: u64 = 12;
/// When a crash is injected, the daemon executes fewer than this many steps before it crashes.
const MAX_STEPS_BEFORE_CRASH: u64 = 60;

/// One host's data plane.
#[derive(Default)]
pub(crate) struct Plane {
    kernel: Kernel,
    daemon: Daemon,
    /// The node ID, daemon process and machine boot that this state belongs to.
    node: Option<NodeId>,
    incarnation: u64,
    boots: u64,
    since: Timestamp,
    audited: Timestamp,
    /// Each of the daemon's inputs has a counter that increases when the input changes. These are the counters' values
    /// at the last reconciliation pass.
    change_counters: Option<(u64, u64, u64)>,
    /// The networks that couldn't be set up in the last reconciliation pass and must be retried.
    retry: BTreeSet<NetworkId>,
    /// The networks that have had a simulated manual change since the daemon last compared the kernel with the desired
    /// state.
    drifted: BTreeSet<NetworkId>,
    /// Whether the daemon has applied all of the host's current network information to the kernel.
    pub reconciled: bool,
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
            // Keep this random stream independent of the streams that `World` and the gossip simulation derive from the
            // same seed.
            random: IdSource::from_seed(seed ^ 0x0e1a_4000_0e1a_4000),
            digest: Digest::default(),
        }
    }

    /// Runs a reconciliation pass on every daemon. `faults` enables fault injection, and `at_rest` makes each daemon
    /// compare its whole kernel state with the desired state.
    pub fn reconcile_all(
        &mut self,
        gossip_sim: &GossipSim,
        hosts: &[Host],
        now: Timestamp,
        faults: bool,
        at_rest: bool,
    ) -> Result<(), PlaneError> {
        for (number, host) in hosts.iter().enumerate() {
            let (Some(plane), Some(member)) = (self.hosts.get_mut(number), gossip_sim.members.get(number)) else {
                continue;
            };
            let mut injector = FaultInjector { random: &mut self.random, faults, executed: 0 };
            plane
                .run_pass(&Pass { number, host, member, now, at_rest }, &mut injector)
                .map_err(|cause| PlaneError::OnHost { host: number, source: Box::new(cause) })?;
            self.digest.add(injector.executed);
        }
        Ok(())
    }

    /// Returns a digest of the executed steps.
    pub fn digest(&self) -> u64 {
        self.digest.value()
    }
}

/// The state of a host at the time of a reconciliation pass.
struct Pass<'a> {
    number: usize,
    host: &'a Host,
    member: &'a HostGossip,
    now: Timestamp,
    at_rest: bool,
}

/// Decides which faults occur during a reconciliation pass.
struct FaultInjector<'a> {
    random: &'a mut IdSource,
    faults: bool,
    /// The number of steps executed.
    executed: u64,
}

impl FaultInjector<'_> {
    /// Returns `true` once in `times` calls on average, if faults are enabled.
    fn one_in(&mut self, times: u64) -> bool {
        self.faults && self.random.below(times) == 0
    }
}

impl Plane {
    /// Runs one reconciliation pass on a host, possibly after injecting a manual change or a daemon crash.
    fn run_pass(&mut self, pass: &Pass<'_>, injector: &mut FaultInjector<'_>) -> Result<(), PlaneError> {
        let Pass { number, host, member, now, .. } = *pass;
        let local = self.sync_with_host(host, member);
        let Some(gossip) = &member.gossip else {
            self.reconciled = false;
            return Ok(());
        };
        if injector.one_in(DRIFT_ONE_IN) {
            self.drift(injector.random);
        }

        let scope = self.scope_of(pass);

        // Skip the pass if no input has changed and nothing else is due.
        let change_counters = (host.runtime.changes(), host.facts.changes, member.events_received);
        if self.change_counters == Some(change_counters) && self.retry.is_empty() && scope != Scope::Audit {
            return Ok(());
        }

        let addr = address(number);
        let id = host.node;
        let me = NetworkPeer { id, name: String::new(), addr, data_path: addr.ip() };
        let peers = gossip.peers().cloned().chain([me]).map(|peer| (peer.id, peer)).collect();
        let view = |network| network_view(id, network, gossip.records(), &peers);
        let inputs = Inputs {
            underlay: Underlay { data_path: addr.ip(), port: PORT },
            networks: &host.facts.networks,
            attachments: &host.facts.attachments,
            local: &local,
            view: &view,
        };

        if injector.one_in(CRASH_ONE_IN) {
            self.crash_during_pass(&inputs, scope, injector)?;
        }
        self.complete_pass(&inputs, scope, injector)?;

        self.change_counters = Some(change_counters);
        self.reconciled = scope != Scope::Containers;
        if scope == Scope::Audit {
            self.audited = now;
        }

        // The networks that are assigned to this host have been reconciled, which undid any manual changes to them. An
        // unassigned network lingers until its last container stops, and keeps its manual changes. Real nodes behave
        // the same way (see "Differences" in docs/compatibility.md).
        self.drifted.retain(|network| !host.facts.networks.contains_key(network));
        Ok(())
    }

    /// A daemon that has just started handles only containers. Later it handles networks too, with periodic audits.
    fn scope_of(&self, pass: &Pass<'_>) -> Scope {
        if pass.now.since(pass.member.since) < STARTUP_HOLD {
            Scope::Containers
        } else if pass.at_rest || pass.now.since(self.audited) >= AUDIT_INTERVAL {
            Scope::Audit
        } else {
            Scope::Networks
        }
    }

    /// Runs part of a pass and then restarts the daemon, which leaves the kernel half configured.
    fn crash_during_pass(
        &mut self,
        inputs: &Inputs<'_>,
        scope: Scope,
        injector: &mut FaultInjector<'_>,
    ) -> Result<(), PlaneError> {
        let steps_left = Some(injector.random.below(MAX_STEPS_BEFORE_CRASH));
        if let Err(Stop::Invalid(reason)) =
            self.with_reconciler(inputs, steps_left, injector, |reconciler| reconciler.reconcile(scope))
        {
            return Err(PlaneError::InvalidStep { reason });
        }
        self.daemon = Daemon::default();
        Ok(())
    }

    /// Runs a whole pass, and checks that another one would change nothing.
    fn complete_pass(
        &mut self,
        inputs: &Inputs<'_>,
        scope: Scope,
        injector: &mut FaultInjector<'_>,
    ) -> Result<(), PlaneError> {
        let retry = self.with_reconciler(inputs, None, injector, |reconciler| match reconciler.reconcile(scope) {
            // Retry the networks that couldn't be set up. The reconciliation pass may have released a resource that
            // they were waiting for.
            Ok(retry) if !retry.is_empty() => reconciler.reconcile(scope),
            other => other,
        });
        self.retry = retry.map_err(PlaneError::Stopped)?;
        if scope == Scope::Containers {
            return Ok(());
        }

        for network in inputs.networks.keys() {
            if self.retry.contains(network) {
                continue;
            }
            let pending_steps = self.with_reconciler(inputs, None, injector, |reconciler| reconciler.due(*network));
            if let Some(step) = pending_steps.first() {
                return Err(PlaneError::StepPending { network: *network, step: Box::new(step.clone()) });
            }
        }
        Ok(())
    }

    fn with_reconciler<T>(
        &mut self,
        inputs: &Inputs<'_>,
        steps_left: Option<u64>,
        injector: &mut FaultInjector<'_>,
        what: impl FnOnce(&mut Reconciler<'_>) -> T,
    ) -> T {
        let mut work =
            Reconciler { daemon: &mut self.daemon, kernel: &mut self.kernel, inputs, steps_left, executed: 0 };
        let done = what(&mut work);
        injector.executed += work.executed;
        done
    }

    /// Applies the changes that happen outside the daemon: reboots, daemon restarts, and containers starting and
    /// exiting. Returns the running containers.
    fn sync_with_host(&mut self, host: &Host, member: &HostGossip) -> Vec<Local> {
        let rebooted = self.boots != host.boots;
        let daemon_restarted = self.incarnation != host.incarnation || self.since != member.since;
        if rebooted {
            self.kernel = Kernel::default();
        }
        if rebooted || daemon_restarted {
            self.daemon = Daemon::default();
            self.change_counters = None;
            self.drifted.clear();
        }
        if self.node != Some(host.node) {
            // A node tears down its networks when it leaves the swarm.
            self.kernel = Kernel::default();
        }

        self.node = Some(host.node);
        self.incarnation = host.incarnation;
        self.boots = host.boots;
        self.since = member.since;

        let local: Vec<Local> = endpoints::local(host);
        self.kernel.run(&local.iter().map(|one| one.container.clone()).collect());
        local
    }

    /// Injects a random manual change into one network's namespace.
    fn drift(&mut self, random: &mut IdSource) {
        let index = random_index(self.kernel.overlays.len(), random);
        let Some((id, overlay)) = self.kernel.overlays.iter_mut().nth(index) else { return };
        let id = *id;
        self.drifted.insert(id);

        let veth = overlay.veths.keys().nth(random_index(overlay.veths.len(), random)).cloned();
        let namespace = &mut overlay.namespace;

        // The results are ignored, because an earlier change may have removed the same thing.
        match random.below(9) {
            0 => overlay.table = None,
            1 => drop(self.kernel.delete_link(id, VXLAN)),
            2 => drop(self.kernel.delete_link(id, BRIDGE)),
            3 => drop(namespace.set_down(if random.below(2) == 0 { VXLAN } else { BRIDGE })),
            4 => {
                if let Some(veth) = veth {
                    self.kernel.delete_link(id, &veth);
                }
            }
            5 => drop(namespace.unplug(veth.as_deref().unwrap_or(VXLAN))),
            6 => {
                let entry = one_of(namespace.neighbors(VXLAN), random);
                drop(namespace.execute(&Step::Neighbors(VXLAN.into(), entry, vec![])));
            }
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
    let index = random_index(all.len(), random);
    all.into_iter().nth(index).into_iter().collect()
}

fn random_index(len: usize, random: &mut IdSource) -> usize {
    usize::try_from(random.below(len.max(1) as u64)).unwrap_or(0)
}

/// The reason that a reconciliation pass failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PlaneError {
    #[error("host {host}'s data plane: {source}")]
    OnHost { host: usize, source: Box<Self> },
    #[error("{reason}")]
    InvalidStep { reason: String },
    #[error("{0:?}")]
    Stopped(Stop),
    #[error("network {network}: a step is still pending after a complete pass: {step:?}")]
    StepPending { network: NetworkId, step: Box<Step> },
}
