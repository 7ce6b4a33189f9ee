//! Cluster membership, using `foca`'s implementation of SWIM. This module supplies foca's timers and randomness.
//!
//! foca handles probing, suspicion, refutation and dissemination. It doesn't find the first member or reconnect after a
//! total partition. We do both with [`crate::wire::Body::Hello`] messages.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;

use foca::{Foca, Member, NoCustomBroadcast, Notification, State, Timer};
use swarm_types::{IdSource, NodeId, Timestamp};

use crate::Timings;
use crate::identity::{Epoch, Identity};
use crate::limits::{self, MAX_DATAGRAM};
use crate::packet::{self, SwimCodec};
use crate::wire::{self, Body, Frame, HEADER_SIZE, MemberState, MemberStatus};

/// How long a node is remembered after it was declared down. During this time, it is contacted periodically in case it
/// has returned.
const REMEMBER_DOWN: Duration = Duration::from_hours(24);
/// The number of times that each membership update is transmitted.
const TRANSMISSIONS: NonZeroU8 = NonZeroU8::new(10).expect("not zero");
/// The number of members that are asked to probe indirectly. foca also uses it as the gossip fan-out.
const INDIRECT_PROBES: NonZeroUsize = NonZeroUsize::new(3).expect("not zero");
/// The maximum number of suspected members that are notified of the suspicion in one round.
const MAX_WARNINGS: usize = 16;
const MAX_PACKET: NonZeroUsize = NonZeroUsize::new(MAX_DATAGRAM - HEADER_SIZE).expect("not zero");

/// The seeded random number generator for foca.
#[derive(Debug, Clone)]
pub(crate) struct SeededRng(pub IdSource);

impl rand_core::TryRng for SeededRng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok((self.0.next_u64() >> 32) as u32)
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(self.0.next_u64())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        for chunk in bytes.chunks_mut(8) {
            chunk.copy_from_slice(&self.0.next_u64().to_le_bytes()[..chunk.len()]);
        }
        Ok(())
    }
}

fn status(member: &Member<Identity>) -> MemberStatus {
    let state = match member.state() {
        State::Alive => MemberState::Alive,
        State::Suspect => MemberState::Suspect,
        State::Down => MemberState::Down,
    };
    let identity = member.id();
    MemberStatus { node: identity.node(), epoch: identity.epoch, incarnation: member.incarnation(), state }
}

/// A change in a member's state.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum MemberEvent {
    /// The member is alive.
    Up(Identity),
    /// The member is down.
    Down(NodeId),
    /// The member has a new identity. This event doesn't change whether the member counts as alive or down.
    Renamed(Identity),
}

/// The [`foca::Runtime`] that collects foca's packets, timers and notifications.
struct FocaRuntime<'a> {
    now: Timestamp,
    timers: &'a mut Timers,
    packets: &'a mut VecDeque<(SocketAddr, Vec<u8>)>,
    events: &'a mut Vec<MemberEvent>,
}

impl foca::Runtime<Identity> for FocaRuntime<'_> {
    fn notify(&mut self, notification: Notification<'_, Identity>) {
        match notification {
            Notification::MemberUp(member) => self.events.push(MemberEvent::Up(member.clone())),
            Notification::MemberDown(member) => self.events.push(MemberEvent::Down(member.node())),
            Notification::Rename(_, member) => self.events.push(MemberEvent::Renamed(member.clone())),
            Notification::Active | Notification::Idle | Notification::Defunct | Notification::Rejoin(_) => {}
        }
    }

    fn send_to(&mut self, to: Identity, packet: &[u8]) {
        self.packets.push_back((to.peer.addr, wire::swim_payload(packet)));
    }

    fn submit_after(&mut self, event: Timer<Identity>, after: Duration) {
        self.timers.submit(self.now.plus(after), event);
    }
}

/// foca's pending timers, ordered by deadline and then by submission.
#[derive(Debug, Default)]
struct Timers {
    due: BTreeMap<(Timestamp, u64), Timer<Identity>>,
    submitted: u64,
}

impl Timers {
    fn submit(&mut self, at: Timestamp, event: Timer<Identity>) {
        self.submitted += 1;
        self.due.insert((at, self.submitted), event);
    }
}

/// This node's view of the cluster's membership.
pub(crate) struct Membership {
    foca: Foca<Identity, SwimCodec, SeededRng, NoCustomBroadcast>,
    timers: Timers,
    /// Payloads to send.
    pub packets: VecDeque<(SocketAddr, Vec<u8>)>,
    /// Membership changes that the caller hasn't processed yet.
    pub events: Vec<MemberEvent>,
    /// The time of the next gossip round. `None` while there are no updates to spread.
    spread_at: Option<Timestamp>,
    spread: Duration,
    left: bool,
}

impl std::fmt::Debug for Membership {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let members: Vec<_> = self.foca.iter_membership_state().collect();
        f.debug_struct("Membership").field("me", self.foca.identity()).field("members", &members).finish()
    }
}

impl Membership {
    pub(crate) fn new(me: Identity, seed: u64, timings: &Timings) -> Self {
        let config = foca::Config {
            probe_period: timings.probe_period,
            probe_rtt: timings.probe_rtt,
            num_indirect_probes: INDIRECT_PROBES,
            max_transmissions: TRANSMISSIONS,
            suspect_to_down_after: timings.suspicion,
            remove_down_after: Some(REMEMBER_DOWN),
            max_packet_size: MAX_PACKET,
            notify_down_members: true,
            // Disable foca's periodic announcements. Our `Hello` messages replace them, and also work when no live
            // member is left.
            periodic_announce: None,
            periodic_announce_to_down_members: None,
            // Disable foca's periodic gossip. Our `spread` timer replaces it, and only runs while updates are pending.
            periodic_gossip: None,
        };

        Self {
            foca: Foca::new(me, config, SeededRng(IdSource::from_seed(seed)), SwimCodec),
            timers: Timers::default(),
            packets: VecDeque::new(),
            events: Vec::new(),
            spread_at: None,
            spread: timings.spread,
            left: false,
        }
    }

    pub(crate) fn me(&self) -> &Identity {
        self.foca.identity()
    }

    /// Calls into foca, then schedules a gossip round if needed. Callers can ignore foca's errors: each error is either
    /// harmless or reports a malformed packet, which leaves the state unchanged.
    fn drive<R>(
        &mut self,
        now: Timestamp,
        act: impl FnOnce(&mut Foca<Identity, SwimCodec, SeededRng, NoCustomBroadcast>, &mut FocaRuntime<'_>) -> R,
    ) -> R {
        let Self { foca, timers, packets, events, .. } = self;
        let result = act(foca, &mut FocaRuntime { now, timers, packets, events });
        let has_updates = self.foca.num_members() > 0 && (self.foca.updates_backlog() > 0 || self.has_suspects());
        if self.spread_at.is_none() && !self.left && has_updates {
            self.spread_at = Some(now.plus(self.spread));
        }
        result
    }

    /// Processes a SWIM packet. Returns `false` if it is malformed or would exceed the node limit.
    pub(crate) fn packet(&mut self, now: Timestamp, packet: &[u8]) -> bool {
        let Ok(identities) = packet::identities(packet) else { return false };
        if !self.has_room_for(&identities) {
            return false;
        }
        match self.drive(now, |foca, runtime| foca.handle_data(packet, runtime)) {
            // `DataFromOurselves` means that this node sent a packet to itself, which is harmless. It happens when this
            // node has taken over another node's address, and a member with a stale view asks it to contact that other
            // node.
            Ok(()) | Err(foca::Error::DataFromOurselves) => true,
            Err(_) => false,
        }
    }

    fn has_room_for(&self, identities: &[Identity]) -> bool {
        let known = self.foca.iter_membership_state().len();
        if known + identities.len() <= limits::MAX_NODES {
            return true;
        }
        let is_unknown = |identity: &&Identity| self.status(identity.node()).is_none();
        known + identities.iter().filter(is_unknown).count() <= limits::MAX_NODES
    }

    /// Records that a node is alive or, if `leaves` is set, that it is leaving. Returns whether the node is now a live
    /// member with exactly this identity.
    pub(crate) fn learn(&mut self, now: Timestamp, identity: &Identity, leaves: bool) -> bool {
        if identity.node() == self.me().node() || !self.has_room_for(std::slice::from_ref(identity)) {
            return false;
        }
        let state = if leaves { State::Down } else { State::Alive };
        let member = Member::new(identity.clone(), 0, state);
        let known = self.foca.iter_members().any(|member| member.id() == identity);
        if known && !leaves {
            return true;
        }
        let _ = self.drive(now, |foca, runtime| foca.apply_many(std::iter::once(member), true, runtime));
        self.foca.iter_members().any(|member| member.id() == identity)
    }

    /// Returns our view of a node's state.
    pub(crate) fn status(&self, node: NodeId) -> Option<MemberStatus> {
        self.foca.iter_membership_state().find(|member| member.id().node() == node).map(status)
    }

    /// Asks a member for a partial list of the other members.
    pub(crate) fn ask_for_members(&mut self, now: Timestamp, member: &Identity) {
        let _ = self.drive(now, |foca, runtime| foca.announce(member.clone(), runtime));
    }

    /// Announces that this node is alive after a member has suspected it. The announcement is gossiped and also sent
    /// directly to that member.
    pub(crate) fn refute(&mut self, now: Timestamp, to: &Identity, incarnation: u16) {
        let suspected = Member::new(self.me().clone(), incarnation, State::Suspect);
        let _ = self.drive(now, |foca, runtime| foca.apply_many(std::iter::once(suspected), true, runtime));
        // foca has no dedicated message for refuting a suspicion. Any message will do, because they all carry this
        // node's new incarnation number, which shows that the node is alive.
        let _ = self.drive(now, |foca, runtime| foca.announce(to.clone(), runtime));
    }

    /// Tells each suspected member directly that it is suspected. With SWIM alone, the member might never find out:
    /// each update is sent a limited number of times, and every copy may be lost during a partition.
    fn warn(&mut self) {
        let suspects = self.foca.iter_members().filter(|member| member.state() == State::Suspect);
        for member in suspects.take(MAX_WARNINGS) {
            let body = Body::Hello { you: Some(status(member)), answer: false };
            if let Some(payload) = wire::frame_payload(&Frame { from: self.foca.identity().clone(), body }) {
                self.packets.push_back((member.id().peer.addr, payload));
            }
        }
    }

    pub(crate) fn has_suspects(&self) -> bool {
        self.foca.iter_members().any(|member| member.state() == State::Suspect)
    }

    /// Returns the members that are down but still remembered.
    pub(crate) fn down(&self) -> impl Iterator<Item = &Identity> {
        let down = self.foca.iter_membership_state().filter(|member| member.state() == State::Down);
        down.map(Member::id)
    }

    /// Switches this node to an epoch later than `seen`, which is this node's epoch according to its peers. Returns
    /// whether the switch started a new generation.
    pub(crate) fn renew_beyond(&mut self, now: Timestamp, seen: Epoch) -> bool {
        let mut me = self.me().clone();
        let old = me.epoch;
        me.epoch = if seen.generation > old.generation {
            let now = u64::try_from(now.as_nanos()).unwrap_or(0);
            Epoch { generation: now.max(seen.generation.saturating_add(1)), renewal: 0 }
        } else {
            Epoch { renewal: seen.renewal.max(old.renewal).saturating_add(1), ..old }
        };

        if !me.epoch.is_valid() || me.epoch <= old || self.left {
            return false;
        }
        let epoch = me.epoch;
        let _ = self.drive(now, |foca, runtime| foca.change_identity(me, runtime));
        epoch.generation > old.generation
    }

    pub(crate) fn leave(&mut self, now: Timestamp) {
        let _ = self.drive(now, |foca, runtime| foca.leave_cluster(runtime));
        self.left = true;
        self.spread_at = None;
        self.timers.due.clear();
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        let timer = self.timers.due.first_key_value().map(|((at, _), _)| *at);
        [timer, self.spread_at].into_iter().flatten().min()
    }

    /// Runs the timers that are due.
    pub(crate) fn tick(&mut self, now: Timestamp) {
        while let Some(entry) = self.timers.due.first_entry() {
            if entry.key().0 > now {
                break;
            }
            let event = entry.remove();
            let _ = self.drive(now, |foca, runtime| foca.handle_timer(event, runtime));
        }

        if self.spread_at.is_some_and(|at| at <= now) {
            self.spread_at = None;
            self.warn();
            let has_updates = self.foca.updates_backlog() > 0;
            let _ = self.drive(now, |foca, runtime| if has_updates { foca.gossip(runtime) } else { Ok(()) });
        }
    }
}
