//! A linearizability checker for a single register.
//!
//! It follows Wing and Gong ("Testing and Verifying Concurrent Objects"): search for a sequential order of the calls
//! that gives the same responses and respects real time, so a call that completed before another began must come first.
//! It prunes the search as Lowe does ("Testing for Linearizability"): two orders with the same set of calls and the
//! same resulting value are equivalent.

use std::collections::BTreeSet;

/// An operation on a register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RegisterOp {
    /// A read that returned this value.
    Read(u64),
    /// A compare-and-swap from the first value to the second.
    Swap(u64, u64),
    /// An unconditional write.
    Put(u64),
}

/// One call in a history. Rejected writes are not recorded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Call {
    pub op: RegisterOp,
    pub invoked: i64,
    /// The time of the response. If `None`, the call may take effect at any later time, or never.
    pub completed: Option<i64>,
}

/// Returns the register's value after `op`, or `None` if `op` is impossible with the current value.
fn after(value: Option<u64>, op: RegisterOp) -> Option<u64> {
    match op {
        RegisterOp::Read(read) => value.is_none_or(|value| value == read).then_some(read),
        RegisterOp::Swap(old, new) => value.is_none_or(|value| value == old).then_some(new),
        RegisterOp::Put(new) => Some(new),
    }
}

/// Returns whether `calls` are linearizable. `first` is the register's initial value, or `None` if that is unknown.
pub(crate) fn is_linearizable(first: Option<u64>, calls: &[Call]) -> bool {
    // Search depth first. A state is the set of calls that are already ordered, and the resulting value.
    let mut visited = BTreeSet::new();
    let mut stack = vec![(vec![false; calls.len()], first)];
    while let Some((is_ordered, value)) = stack.pop() {
        // Unanswered calls may never take effect, so the search succeeds once only those remain.
        let remaining = calls.iter().enumerate().filter(|(index, _)| !is_ordered[*index]);
        let Some(earliest_completion) = remaining.clone().filter_map(|(_, call)| call.completed).min() else {
            return true;
        };

        // The next call must have begun before any remaining call completed.
        for (index, call) in remaining.filter(|(_, call)| call.invoked <= earliest_completion) {
            let Some(next_value) = after(value, call.op) else { continue };
            let mut next_ordered = is_ordered.clone();
            next_ordered[index] = true;
            let state = (next_ordered, Some(next_value));
            if visited.insert(state.clone()) {
                stack.push(state);
            }
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(op: RegisterOp, invoked: i64, completed: i64) -> Call {
        Call { op, invoked, completed: Some(completed) }
    }

    #[test]
    fn sequential_calls_see_earlier_writes() {
        let write = call(RegisterOp::Swap(0, 1), 0, 10);
        assert!(is_linearizable(Some(0), &[write, call(RegisterOp::Read(1), 20, 21)]));
        assert!(
            !is_linearizable(Some(0), &[write, call(RegisterOp::Read(0), 20, 21)]),
            "an acknowledged write was lost"
        );
        assert!(
            !is_linearizable(Some(0), &[write, call(RegisterOp::Swap(0, 2), 20, 30)]),
            "two writes replaced the same version"
        );
    }

    #[test]
    fn concurrent_calls_may_take_effect_in_either_order() {
        let write = call(RegisterOp::Swap(0, 1), 0, 10);
        let read = call(RegisterOp::Read(0), 5, 6);
        assert!(is_linearizable(Some(0), &[write, read]));
        assert!(is_linearizable(Some(0), &[write, call(RegisterOp::Read(1), 5, 6)]));
        let back = [write, call(RegisterOp::Read(1), 5, 6), call(RegisterOp::Read(0), 7, 8)];
        assert!(!is_linearizable(Some(0), &back), "a later read returned an older value");
    }

    #[test]
    fn an_unanswered_write_may_take_effect_late_or_never() {
        let lost = Call { op: RegisterOp::Swap(0, 1), invoked: 0, completed: None };
        assert!(is_linearizable(Some(0), &[lost, call(RegisterOp::Read(0), 50, 51)]));
        assert!(is_linearizable(
            Some(0),
            &[lost, call(RegisterOp::Read(0), 50, 51), call(RegisterOp::Read(1), 60, 61)]
        ));
        let undone = [lost, call(RegisterOp::Read(1), 50, 51), call(RegisterOp::Read(0), 60, 61)];
        assert!(!is_linearizable(Some(0), &undone), "a write took effect and was then undone");
    }

    #[test]
    fn many_lost_writes_do_not_make_it_slow() {
        let lost = (0..40).map(|n| Call { op: RegisterOp::Put(n), invoked: 0, completed: None });
        let reads = (0..40).map(|n| call(RegisterOp::Read(n), 100 + i64::try_from(n).unwrap_or(0), 200));
        assert!(is_linearizable(None, &lost.chain(reads).collect::<Vec<_>>()));
    }
}
