//! Chooses which manager to connect to and when to retry.

use std::time::Duration;

use swarm_types::*;

/// The initial and maximum backoff, from SwarmKit. They are short enough that a leader change doesn't disrupt a lab,
/// and long enough that a thousand agents don't overwhelm a manager that has just started.
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(8);

/// The timeout for connecting to a manager. Without it, the agent would keep waiting for a powered-off manager instead
/// of trying the other managers.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout for opening a session. It is long enough for a new leader to answer many agents' requests.
pub(crate) const SESSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The known managers, which the agent tries to connect to in rounds. Each manager is tried once per round in random
/// order, so a live manager is found quickly even if many are down.
#[derive(Debug)]
pub(crate) struct Managers {
    known: Vec<ManagerPeer>,
    /// The leader's ID and address, as reported by the last manager that refused to open a session.
    hint: Option<ManagerPeer>,
    /// The managers already tried in this round.
    tried: Vec<NodeId>,
    last: Option<NodeId>,
    backoff: Duration,
    /// The maximum backoff.
    max_backoff: Duration,
}

impl Managers {
    pub fn new(known: Vec<ManagerPeer>) -> Self {
        Self { known, hint: None, tried: Vec::new(), last: None, backoff: Duration::ZERO, max_backoff: MAX_BACKOFF }
    }

    /// Sets the maximum backoff between rounds.
    pub fn set_max_backoff(&mut self, max_backoff: Duration) {
        self.max_backoff = max_backoff;
    }

    /// Replaces the list of managers. An empty list is ignored.
    pub fn update(&mut self, managers: Vec<ManagerPeer>) {
        if !managers.is_empty() {
            self.known = managers;
        }
    }

    pub fn known(&self) -> &[ManagerPeer] {
        &self.known
    }

    /// Records that a manager redirected the agent to `leader`. The agent tries that address only once, because the
    /// leader may have changed since.
    pub fn hint(&mut self, leader: Option<ManagerPeer>) {
        self.hint = leader;
    }

    /// Returns the manager to try next: the redirect target if there is one, otherwise a manager that hasn't been tried
    /// in this round. A new round doesn't start with the manager that was tried last in the previous round.
    pub fn next(&mut self, random: &mut IdSource) -> Option<ManagerPeer> {
        let choice = match self.hint.take() {
            Some(leader) => leader,
            None => {
                let open = |m: &&ManagerPeer| Some(m.node_id) != self.last && !self.tried.contains(&m.node_id);
                let others: Vec<&ManagerPeer> = self.known.iter().filter(open).collect();
                let pool = if others.is_empty() { self.known.iter().collect() } else { others };
                let index = usize::try_from(random.below(pool.len() as u64)).unwrap_or(0);
                (*pool.get(index)?).clone()
            }
        };
        self.last = Some(choice.node_id);
        self.tried.push(choice.node_id);
        Some(choice)
    }

    /// Returns how long to wait after a failed connection attempt.
    ///
    /// The wait is short until every manager has been tried once (a round). Between rounds, the wait grows
    /// exponentially, with jitter so that agents don't all retry together. Following a redirect counts as an attempt,
    /// so the agent also backs off if managers keep redirecting it to each other.
    pub fn failed(&mut self, random: &mut IdSource) -> Duration {
        let mut bound = FIRST_BACKOFF;
        if self.tried.len() >= self.known.len() {
            self.tried.clear();
            bound = (FIRST_BACKOFF + 2 * self.backoff).min(self.max_backoff);
            self.backoff = bound;
        }
        let half = bound / 2;
        half + Duration::from_millis(random.below(half.as_millis() as u64 + 1))
    }

    /// Resets the backoff after a session opens. If the connection is later lost, the agent may try the same manager
    /// first.
    pub fn succeeded(&mut self) {
        self.backoff = Duration::ZERO;
        self.tried.clear();
        self.last = None;
    }
}
