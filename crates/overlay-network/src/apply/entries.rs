//! Batched changes to neighbour tables and forwarding databases (FDBs).

use netlink::{Socket, route};
use nix::libc;

use super::{NetError, netlink};
use crate::plan::{ForwardTo, ForwardingEntry, Neighbor};

/// The number of requests per netlink datagram. The acknowledgements of all these requests must fit in the receive
/// buffer at once, and the default buffer holds about 250.
const BATCH: usize = 100;

fn neighbor(index: u32, entry: &Neighbor) -> route::Neighbor {
    route::Neighbor {
        family: if entry.ip.is_ipv4() { libc::AF_INET as u8 } else { libc::AF_INET6 as u8 },
        index,
        state: libc::NUD_PERMANENT,
        ip: Some(entry.ip),
        mac: Some(entry.mac.0),
        ..route::Neighbor::default()
    }
}

fn forwarding(index: u32, entry: &ForwardingEntry) -> route::Neighbor {
    let (state, flags, ip) = match entry.to {
        // Use `NUD_NOARP`, which makes a static entry. In a bridge's forwarding database, `NUD_PERMANENT` would mean
        // that the MAC address belongs to the bridge port itself.
        ForwardTo::Port => (libc::NUD_NOARP, libc::NTF_MASTER, None),
        ForwardTo::Remote(remote) => (libc::NUD_PERMANENT, libc::NTF_SELF, Some(remote)),
    };
    route::Neighbor { family: libc::AF_BRIDGE as u8, index, state, flags, ip, mac: Some(entry.mac.0), bridge: None }
}

/// Removes and adds a link's permanent neighbour entries. It isn't an error to remove an entry that is missing or to
/// add an entry that exists.
pub(super) fn change_neighbors(
    socket: &Socket,
    link: &str,
    remove: &[Neighbor],
    add: &[Neighbor],
) -> Result<(), NetError> {
    let label = |entry: &Neighbor| format!("neighbour {} ({})", entry.ip, entry.mac);
    change(socket, link, remove, add, neighbor, label)
}

/// Removes and adds a link's forwarding database entries. It isn't an error to remove an entry that is missing or to
/// add an entry that exists.
pub(super) fn change_forwarding(
    socket: &Socket,
    link: &str,
    remove: &[ForwardingEntry],
    add: &[ForwardingEntry],
) -> Result<(), NetError> {
    change(socket, link, remove, add, forwarding, |entry| format!("forwarding entry {}", entry.mac))
}

/// Removes and then adds a link's table entries, in batches. `describe` converts an entry for netlink, given the link's
/// index, and `label` names it in error messages.
fn change<T>(
    socket: &Socket,
    link: &str,
    remove: &[T],
    add: &[T],
    describe: impl Fn(u32, &T) -> route::Neighbor,
    label: impl Fn(&T) -> String,
) -> Result<(), NetError> {
    let index = socket.index_of(link).map_err(netlink(format!("find link {link}")))?;

    for entries in remove.chunks(BATCH) {
        let requests: Vec<_> = entries.iter().map(|entry| describe(index, entry).delete()).collect();
        let results = socket.execute_each(&requests).map_err(netlink(format!("remove entries of {link}")))?;
        for (entry, result) in entries.iter().zip(results) {
            if let Err(error) = result
                && !error.is_not_found()
            {
                return Err(netlink(format!("remove {} of {link}", label(entry)))(error));
            }
        }
    }

    for entries in add.chunks(BATCH) {
        let requests: Vec<_> = entries.iter().map(|entry| describe(index, entry).create()).collect();
        let results = socket.execute_each(&requests).map_err(netlink(format!("add entries to {link}")))?;
        for (entry, result) in entries.iter().zip(results) {
            let result = match result {
                // Replace an entry that the kernel added by itself, such as a MAC address that it learned on another
                // bridge port.
                Err(error) if error.is_already_exists() => socket.execute(&describe(index, entry).replace()),
                result => result,
            };
            result.map_err(netlink(format!("add {} to {link}", label(entry))))?;
        }
    }
    Ok(())
}
