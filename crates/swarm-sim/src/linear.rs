//! A linearizability checker for a single register.
//!
//! It follows Wing and Gong ("Testing and Verifying Concurrent Objects"): search for a sequential order that gives the
//! same responses, in which no call precedes one that completed before it began. It prunes the search as Lowe does
//! ("Testing for Linearizability"): two orders with the same set of calls and the same resulting value are equivalent.

use std::collections::BTreeSet;

/// An operation on a register.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Op {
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
    pub op: Op,
    pub asked: i64,
    /// The time of the response. If `None`, the call may take effect at any later time, or never.
    pub answered: Option<i64>,
}

/// Returns the register's value after `op`, or `None` if `op` is impossible with the current value.
fn after(value: Option<u64>, op: Op) -> Option<u64> {
    match op {
        Op::Read(read) => value.is_none_or(|value| value == read).then_some(read),
        Op::Swap(old, new) => value.is_none_or(|value| value == old).then_some(new),
        Op::Put(new) => Some(new),
    }
}

/// Returns whether `calls` are linearizable. `first` is the register's initial value, or `None` if that is unknown.
pub(crate) fn is_linearizable(first: Option<u64>, calls: &[Call]) -> bool {
    let mut seen = BTreeSet::new();
    let mut open = vec![(vec![false; calls.len()], first)];
    while let Some((done, value)) = open.pop() {
        let left = || calls.iter().enumerate().filter(|(index, _)| !done[*index]);
        let Some(first_end) = left().filter_map(|(_, call)| call.answered).min() else { return true };
        for (index, call) in left().filter(|(_, call)| call.asked <= first_end) {
            let Some(next) = after(value, call.op) else { continue };
            let mut done = done.clone();
            done[index] = true;
            let order = (done, Some(next));
            if seen.insert(order.clone()) {
                open.push(order);
            }
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(op: Op, asked: i64, answered: i64) -> Call {
        Call { op, asked, answered: Some(answered) }
    }

    #[test]
    fn calls_one_after_the_other_must_see_each_other() {
        let write = call(Op::Swap(0, 1), 0, 10);
        assert!(is_linearizable(Some(0), &[write, call(Op::Read(1), 20, 21)]));
        assert!(!is_linearizable(Some(0), &[write, call(Op::Read(0), 20, 21)]), "an acknowledged write was lost");
        assert!(
            !is_linearizable(Some(0), &[write, call(Op::Swap(0, 2), 20, 30)]),
            "two writes replaced the same version"
        );
    }

    #[test]
    fn calls_at_the_same_time_may_be_in_either_order() {
        let (write, read) = (call(Op::Swap(0, 1), 0, 10), call(Op::Read(0), 5, 6));
        assert!(is_linearizable(Some(0), &[write, read]));
        assert!(is_linearizable(Some(0), &[write, call(Op::Read(1), 5, 6)]));
        let back = [write, call(Op::Read(1), 5, 6), call(Op::Read(0), 7, 8)];
        assert!(!is_linearizable(Some(0), &back), "a later read returned an older value");
    }

    #[test]
    fn a_write_without_an_answer_may_be_done_late_or_never() {
        let lost = Call { op: Op::Swap(0, 1), asked: 0, answered: None };
        assert!(is_linearizable(Some(0), &[lost, call(Op::Read(0), 50, 51)]));
        assert!(is_linearizable(Some(0), &[lost, call(Op::Read(0), 50, 51), call(Op::Read(1), 60, 61)]));
        let undone = [lost, call(Op::Read(1), 50, 51), call(Op::Read(0), 60, 61)];
        assert!(!is_linearizable(Some(0), &undone), "a write took effect and was then undone");
    }

    #[test]
    fn many_lost_writes_do_not_make_it_slow() {
        let lost = (0..40).map(|n| Call { op: Op::Put(n), asked: 0, answered: None });
        let reads = (0..40).map(|n| call(Op::Read(n), 100 + i64::try_from(n).unwrap_or(0), 200));
        assert!(is_linearizable(None, &lost.chain(reads).collect::<Vec<_>>()));
    }
}
