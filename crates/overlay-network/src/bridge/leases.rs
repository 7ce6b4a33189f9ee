//! The address leases of one network, persisted in a file so that they survive a daemon restart.
//!
//! The file is replaced atomically, so a crash leaves either the old or the new version. The first line is a checksum
//! of the remaining lines. The file isn't synced to disk, because no container survives a power failure.

use std::collections::BTreeMap;
use std::io::Write;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use swarm_types::Cidr;

use super::network::{BridgeNetwork, EndpointInfo, EndpointRequest};
use crate::apply::NetError;
use crate::plan::{Ipam, IpamError, Mac};

/// The address leases of one network.
#[derive(Debug)]
pub(super) struct Leases {
    file: PathBuf,
    state: LeaseState,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct LeaseState {
    /// One address allocator per pool, in the order in which the network lists its pools.
    pools: Vec<Ipam>,
    /// Explicitly requested MAC addresses, by endpoint.
    macs: BTreeMap<String, Mac>,
}

impl Leases {
    /// Loads the leases from a previous run, dropping those that no longer fit the network. A corrupt file counts as
    /// empty, because the leases can be rebuilt from the containers' metadata.
    pub(super) fn open(dir: &Path, network: &BridgeNetwork) -> Result<Self, NetError> {
        let file = dir.join(format!("{}.leases", network.id));
        let old = match std::fs::read_to_string(&file) {
            Ok(text) => parse(&text).unwrap_or_else(|| {
                tracing::warn!(file = %file.display(), "the address lease file is corrupt; starting with no leases");
                LeaseState::default()
            }),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => LeaseState::default(),
            Err(source) => return Err(NetError::Io { what: format!("read {}", file.display()), source }),
        };

        let mut state = LeaseState { pools: network.pools.iter().cloned().map(Ipam::new).collect(), macs: old.macs };
        for (owner, lease) in old.pools.iter().flat_map(Ipam::leases) {
            for pool in state.pools.iter_mut().filter(|pool| pool.pool().contains(lease.ip)) {
                let _ = pool.lease_exactly(owner, lease.ip);
            }
        }
        Ok(Self { file, state })
    }

    /// Leases one address from each pool to the endpoint. An existing lease is kept unless a different address is
    /// requested.
    pub(super) fn lease(&mut self, endpoint: &str, request: &EndpointRequest) -> Result<(), NetError> {
        if self.satisfies(endpoint, request) {
            return Ok(());
        }

        if let Err(error) = self.lease_addresses(endpoint, request) {
            // Roll back, so that the endpoint isn't left with only one of its IPv4 and IPv6 addresses.
            self.forget(endpoint);
            return Err(error.into());
        }

        match request.mac {
            Some(mac) => self.state.macs.insert(endpoint.to_owned(), mac),
            None => self.state.macs.remove(endpoint),
        };
        self.save()
    }

    /// Returns whether the endpoint already has everything that it requests.
    fn satisfies(&self, endpoint: &str, request: &EndpointRequest) -> bool {
        for ipam in &self.state.pools {
            let Some(leased) = ipam.of(endpoint) else { return false };
            if request.address(ipam.pool()).is_some_and(|wanted| wanted != leased) {
                return false;
            }
        }
        self.state.macs.get(endpoint) == request.mac.as_ref()
    }

    fn lease_addresses(&mut self, endpoint: &str, request: &EndpointRequest) -> Result<(), IpamError> {
        for ipam in &mut self.state.pools {
            match request.address(ipam.pool()) {
                Some(ip) => ipam.lease_exactly(endpoint, ip)?,
                None => ipam.lease(endpoint)?,
            };
        }
        Ok(())
    }

    /// Returns the endpoint's addresses.
    pub(super) fn get(&self, endpoint: &str, network: &BridgeNetwork) -> Option<EndpointInfo> {
        let mut addresses = Vec::new();
        let mut gateways = Vec::new();
        for pool in &self.state.pools {
            addresses.push(on_interface(pool.of(endpoint)?, pool.pool().subnet));
            if !network.internal {
                gateways.push(pool.pool().gateway);
            }
        }

        let derived = addresses.first().map(|cidr: &Cidr| Mac::of_ip(cidr.address));
        let mac = self.state.macs.get(endpoint).copied().or(derived)?;
        Some(EndpointInfo { addresses, gateways, mac })
    }

    /// Returns the IDs of all endpoints that hold a lease.
    pub(super) fn owners(&self) -> Vec<String> {
        let owners = self.state.pools.first().map(|pool| pool.leases().map(|(owner, _)| owner.to_owned()).collect());
        owners.unwrap_or_default()
    }

    /// Releases the endpoint's addresses.
    pub(super) fn release(&mut self, endpoint: &str) -> Result<(), NetError> {
        if self.forget(endpoint) { self.save() } else { Ok(()) }
    }

    fn forget(&mut self, endpoint: &str) -> bool {
        self.state.macs.remove(endpoint);

        let mut had_lease = false;
        for pool in &mut self.state.pools {
            had_lease |= pool.release(endpoint);
        }
        had_lease
    }

    /// Removes the file.
    pub(super) fn delete(self) {
        let _ = std::fs::remove_file(self.file);
    }

    fn save(&self) -> Result<(), NetError> {
        let io = |source| NetError::Io { what: format!("write {}", self.file.display()), source };
        let json = serde_json::to_string(&self.state).map_err(|error| io(error.into()))?;
        let next = self.file.with_extension("next");
        let mut file = atomic_file::AtomicFile::create_via(&self.file, next, atomic_file::ORDINARY).map_err(io)?;
        file.write_all(format!("{:016x}\n{json}", checksum(json.as_bytes())).as_bytes()).map_err(io)?;
        file.commit().map_err(io)
    }
}

fn parse(text: &str) -> Option<LeaseState> {
    let (expected, json) = text.split_once('\n')?;
    if expected != format!("{:016x}", checksum(json.as_bytes())) {
        return None;
    }
    serde_json::from_str(json).ok()
}

/// Computes the FNV-1a hash of `bytes`. This simple hash is enough, because it only has to detect partly written or
/// edited files.
pub(super) fn checksum(bytes: &[u8]) -> u64 {
    bytes
        .iter()
        .fold(0xcbf2_9ce4_8422_2325, |checksum, byte| (checksum ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

/// Returns `ip` with the subnet's prefix length, as it is assigned to an interface.
pub(super) fn on_interface(ip: IpAddr, subnet: Cidr) -> Cidr {
    Cidr { address: ip, prefix: subnet.prefix }
}
