//! Replicates records between members: sending and forwarding changes, retransmission, and anti-entropy rounds.

use std::collections::BTreeMap;
use std::time::Duration;

use swarm_types::NodeId;

use super::{Gossip, MAX_DIRECT_MEMBERS};
use crate::identity::{Epoch, Identity};
use crate::limits::{self, MAX_DATAGRAM};
use crate::replica::Applied;
use crate::wire::{self, Body, Delta, Entry, Frame, MAX_HOPS, MAX_SUMMARIES, Summary, Update, encoded_len};

/// The number of members to which a change is sent or forwarded in a large cluster.
const FAN_OUT: usize = 6;
/// The maximum number of datagrams for one delta (a batch of record changes). A larger delta is sent over a TCP stream.
const MAX_DATAGRAMS: usize = 8;
/// The minimum time to wait for a member to acknowledge changes that were sent over a TCP stream.
const STREAM_WAIT: Duration = Duration::from_secs(1);
/// The delay between retransmission rounds. It applies when one round couldn't cover all the members whose
/// acknowledgement is overdue.
const RESEND_PAUSE: Duration = Duration::from_millis(100);

impl Gossip {
    /// Applies a delta (a batch of record changes) from a live member. Returns `false` if it exceeds a limit.
    pub(super) fn delta(&mut self, from: &Identity, delta: Delta) -> bool {
        let owner = delta.owner;
        // Check the node that owns the records, which may not be the node that sent the delta. The owner must be a live
        // member, and the delta must be from the owner's current generation.
        let live_generation = self.live.get(&owner).map(|identity| identity.epoch.generation);
        if live_generation != Some(delta.generation) {
            return true;
        }
        let Some(replica) = self.replicas.get_mut(&owner) else { return true };

        let should_forward = delta.hops > 0 && self.live.len() > MAX_DIRECT_MEMBERS;
        let forward = should_forward.then(|| delta.clone());
        let floor = delta.floor;
        let applied = replica.apply(delta);
        if applied == Applied::Refused {
            return false;
        }

        // Only the owner knows which tombstones may be discarded.
        if from.node() == owner {
            replica.forget(floor);
            self.acknowledge.insert(owner);
        }

        if let Applied::Updated(changes) = applied {
            self.announce(owner, changes);
            self.acknowledge.insert(owner);
            if let Some(delta) = forward {
                self.forward(from.node(), delta);
            }
        }
        true
    }

    fn forward(&mut self, from: NodeId, mut delta: Delta) {
        delta.hops -= 1;
        let others: Vec<NodeId> =
            self.live.keys().copied().filter(|member| *member != from && *member != delta.owner).collect();
        let chosen = self.choose(others, FAN_OUT);
        let Some(payload) = self.encode(Body::Delta(delta)) else { return };
        for member in chosen {
            self.send_to(member, payload.clone());
        }
    }

    /// Compares a member's digest (a summary of the record versions that the member has) with the local state. The two
    /// nodes then exchange the changes that either of them lacks.
    pub(super) fn compare(&mut self, from: &Identity, summaries: &[Summary], members: Option<u64>, wants_reply: bool) {
        let sender = from.node();
        let outdated_owners = self.compare_summaries(sender, summaries);

        // SWIM sends each membership update to random members a limited number of times, so a member can miss an
        // update. Detect and repair that here.
        let local_digest = self.members_digest();
        let members_differ = members.is_some_and(|remote| remote != local_digest);
        if members_differ {
            self.membership.ask_for_members(self.now, from);
        }

        // Ask for the changes that we lack by replying with our own summaries.
        if wants_reply && (members_differ || !outdated_owners.is_empty()) {
            let summaries = outdated_owners.into_iter().filter_map(|owner| self.summary(owner)).collect();
            self.send(
                sender,
                Body::Digest { summaries, members: members_differ.then_some(local_digest), answer: false },
            );
        }
    }

    /// Relays the changes that `sender` lacks. Returns the owners for which `sender` is ahead of this node.
    fn compare_summaries(&mut self, sender: NodeId, summaries: &[Summary]) -> Vec<NodeId> {
        let mut outdated_owners = Vec::new();
        for remote in summaries {
            if remote.owner == self.membership.me().node() {
                self.handle_own_summary(sender, *remote);
                continue;
            }

            let Some(replica) = self.replicas.get_mut(&remote.owner) else { continue };
            if replica.generation() != remote.generation {
                continue;
            }

            // Only the owner knows which tombstones may be discarded.
            if remote.owner == sender {
                replica.forget(remote.floor);
            }

            // `complete` is the version up to which a node has all of the owner's changes.
            if remote.complete > replica.complete() {
                outdated_owners.push(remote.owner);
            } else if remote.complete < replica.complete() && remote.owner != sender {
                self.relay(sender, remote.owner, remote.complete);
            }
        }
        outdated_owners
    }

    /// Processes a member's report of how far it has replicated this node's own records.
    fn handle_own_summary(&mut self, member: NodeId, remote: Summary) {
        let local_generation = self.ledger.generation();
        if remote.generation > local_generation {
            self.renew_beyond(Epoch { generation: remote.generation, renewal: 0 });
        } else if remote.generation == local_generation && !self.ledger.acknowledge(self.now, member, remote.complete) {
            // The member claims a version that this node never issued. That version is either forged, or from another
            // generation of this node that started at the same instant.
            self.renew_beyond(Epoch { generation: local_generation.saturating_add(1), renewal: 0 });
        }
    }

    /// Sends new local changes to the members that haven't been sent them yet.
    pub(super) fn push(&mut self) {
        let behind = self.ledger.behind();
        if behind.is_empty() {
            return;
        }

        // In a large cluster, send to a few members and allow time for them to forward the changes to the rest.
        let direct = self.live.len() <= MAX_DIRECT_MEMBERS;
        let chosen = if direct { behind.clone() } else { self.choose(behind.clone(), FAN_OUT) };
        let hops = if direct { 0 } else { MAX_HOPS };
        let forwarding_delay = if direct { Duration::ZERO } else { self.timings.resend };

        // Members that were last sent the same version share one delta.
        let mut batches: BTreeMap<u64, Vec<NodeId>> = BTreeMap::new();
        for member in behind {
            let version = self.ledger.version();
            let Some(reader) = self.ledger.reader(member) else { continue };
            if chosen.contains(&member) {
                batches.entry(reader.sent).or_default().push(member);
            }
            // Members that weren't chosen count as sent too, because they should get a forwarded copy.
            reader.sent = version;
            reader.resend_at.get_or_insert(self.now.plus(reader.wait + forwarding_delay));
        }

        for (after, members) in batches {
            self.send_own(&members, after, hops);
        }
    }

    /// Retransmits changes that weren't acknowledged in time.
    pub(super) fn resend(&mut self) {
        let overdue = self.ledger.overdue(self.now);
        let chosen = if self.live.len() <= MAX_DIRECT_MEMBERS {
            overdue.clone()
        } else {
            self.choose(overdue.clone(), MAX_DIRECT_MEMBERS)
        };

        // Group the chosen members by acknowledged version and double their timeouts. The others wait their turn.
        let mut batches: BTreeMap<u64, Vec<NodeId>> = BTreeMap::new();
        for member in overdue {
            let version = self.ledger.version();
            let Some(reader) = self.ledger.reader(member) else { continue };
            if chosen.contains(&member) {
                batches.entry(reader.acknowledged).or_default().push(member);
                reader.sent = version;
                reader.wait = (reader.wait * 2).min(self.timings.resend_most);
                reader.resend_at = Some(self.now.plus(reader.wait));
            } else {
                reader.resend_at = Some(self.now.plus(RESEND_PAUSE));
            }
        }

        for (after, members) in batches {
            self.send_own(&members, after, 0);
        }
    }

    /// Sends the local changes with versions greater than `after`.
    fn send_own(&mut self, members: &[NodeId], after: u64, hops: u8) {
        let head = Delta {
            owner: self.membership.me().node(),
            generation: self.ledger.generation(),
            floor: self.ledger.floor(),
            after,
            through: self.ledger.version(),
            whole: false,
            hops,
            entries: Vec::new(),
        };
        let ledger = &self.ledger;
        let payloads = self.encode_deltas(head, |after| ledger.listing(after));

        // A stream takes longer than a datagram, so wait longer for its acknowledgement.
        let streamed = payloads.iter().any(|payload| payload.len() > MAX_DATAGRAM);
        for member in members {
            if streamed && let Some(reader) = self.ledger.reader(*member) {
                reader.resend_at = reader.resend_at.max(Some(self.now.plus(STREAM_WAIT)));
            }
            for payload in &payloads {
                self.send_to(*member, payload.clone());
            }
        }
    }

    /// Sends `member` the changes to the records of another node, `owner`, that have versions greater than `after`.
    fn relay(&mut self, member: NodeId, owner: NodeId, after: u64) {
        let Some(replica) = self.replicas.get(&owner) else { return };
        let head = Delta {
            owner,
            generation: replica.generation(),
            floor: replica.floor(),
            after,
            through: replica.complete(),
            whole: false,
            hops: 0,
            entries: Vec::new(),
        };
        let payloads = self.encode_deltas(head, |after| replica.listing(after));
        for payload in payloads {
            self.send_to(member, payload);
        }
    }

    /// Encodes the changes with versions greater than `head.after`. `listing` supplies those changes. Falls back to a
    /// full snapshot if tombstones in that range have been discarded. Small deltas are split into datagrams, and large
    /// ones are sent as one stream.
    fn encode_deltas(&self, mut head: Delta, listing: impl Fn(u64) -> Vec<Entry>) -> Vec<Vec<u8>> {
        let mut entries = listing(head.after);
        let mut sizes: Vec<usize> = entries.iter().map(encoded_len).collect();
        let needs_snapshot = head.after < head.floor || sizes.iter().sum::<usize>() > limits::MAX_RECORDS_BYTES;
        if needs_snapshot {
            head.after = 0;
            head.whole = true;
            entries = listing(0);
            entries.retain(|entry| matches!(entry.update, Update::Here(_)));
            sizes = entries.iter().map(encoded_len).collect();
        }

        let room = self.datagram_room(&head);
        let total: usize = sizes.iter().sum();
        let use_datagrams = !head.whole && total <= MAX_DATAGRAMS * room && sizes.iter().all(|size| *size <= room);
        let parts = if use_datagrams { split(head, entries, &sizes, room) } else { vec![Delta { entries, ..head }] };
        parts.into_iter().filter_map(|delta| self.encode(Body::Delta(delta))).collect()
    }

    /// Returns how many bytes of entries fit in one datagram with `head`, a delta without entries.
    fn datagram_room(&self, head: &Delta) -> usize {
        let empty = Frame { from: self.membership.me().clone(), body: Body::Delta(head.clone()) };
        // Reserve two extra bytes for the array's length prefix, which takes one byte in this empty frame but can grow
        // to three.
        MAX_DATAGRAM.saturating_sub(encoded_len(&empty) + wire::HEADER_SIZE + 2)
    }

    fn summary(&self, owner: NodeId) -> Option<Summary> {
        if owner == self.membership.me().node() {
            let ledger = &self.ledger;
            return Some(Summary {
                owner,
                generation: ledger.generation(),
                complete: ledger.version(),
                floor: ledger.floor(),
            });
        }
        let replica = self.replicas.get(&owner)?;
        Some(Summary { owner, generation: replica.generation(), complete: replica.complete(), floor: 0 })
    }

    /// Sends the pending acknowledgements to the nodes whose record changes were received.
    pub(super) fn acknowledge(&mut self) {
        for owner in std::mem::take(&mut self.acknowledge) {
            if let Some(summary) = self.summary(owner) {
                self.send(owner, Body::Digest { summaries: vec![summary], members: None, answer: false });
            }
        }
    }

    /// Runs an anti-entropy round: sends a random member a summary of the record versions that this node has, so that
    /// missed changes can be exchanged.
    pub(super) fn digest(&mut self) {
        let members: Vec<NodeId> = self.live.keys().copied().collect();
        self.digest_at = (!members.is_empty()).then(|| self.now.plus(self.timings.anti_entropy));
        let Some(member) = self.choose(members.clone(), 1).pop() else { return };
        // A summary of the member's own records would acknowledge them.
        let others = members.into_iter().filter(|owner| *owner != member || !self.holds_acknowledgements);
        let owners: Vec<NodeId> = [self.membership.me().node()].into_iter().chain(others).collect();
        let mut digest = Some(self.members_digest());
        for owners in owners.chunks(MAX_SUMMARIES) {
            let summaries = owners.iter().filter_map(|owner| self.summary(*owner)).collect();
            self.send(member, Body::Digest { summaries, members: digest.take(), answer: true });
        }
    }

    fn members_digest(&self) -> u64 {
        wire::members_digest(self.live.values().chain([self.membership.me()]))
    }
}

/// Splits a delta into parts whose entries take at most `room` bytes each.
fn split(head: Delta, entries: Vec<Entry>, sizes: &[usize], room: usize) -> Vec<Delta> {
    let empty_part_after = |after| Delta { after, entries: Vec::new(), ..head };

    let mut parts = Vec::new();
    let mut part = empty_part_after(head.after);
    let mut used = 0;
    for (entry, size) in entries.into_iter().zip(sizes) {
        if used + size > room
            && let Some(last) = part.entries.last()
        {
            // The part is full. Its version range ends at its last entry, where the next part's range begins. Entries
            // may be newer than `head.through`, but no range may extend past it.
            let boundary = last.version.min(head.through);
            part.through = boundary;
            parts.push(part);
            part = empty_part_after(boundary);
            used = 0;
        }

        used += size;
        part.entries.push(entry);
    }
    parts.push(part);
    parts
}
