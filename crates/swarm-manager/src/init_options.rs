//! Validates the network options of `docker swarm init`.

use swarm_types::{Cidr, InvalidCidr};

/// The longest allowed prefix length. A smaller subnet would have no addresses left for tasks after the swarm has
/// reserved its own.
const MAX_SUBNET_SIZE: u32 = 29;

/// An invalid option. The messages match Docker's.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InitOptionError {
    #[error("subnet size is out of range: {0}")]
    SubnetSize(u32),
    #[error("invalid base pool {pool}: invalid CIDR address: {pool}")]
    InvalidPool { pool: String, source: InvalidCidr },
    #[error("invalid CIDR: {pool:?}. Subnet size is too small for pool: {size}")]
    SubnetExceedsPool { pool: String, size: u32 },
    #[error("Datapath port number is not in valid range (1024-49151) : {0}")]
    DataPathPort(u32),
}

/// Validates `--default-addr-pool` and `--default-addr-pool-mask-length`. A `size` of 0 selects the default.
pub(crate) fn check_pools(pools: &[String], size: u32) -> Result<(), InitOptionError> {
    if pools.is_empty() {
        return Ok(());
    }
    let size = if size == 0 { 24 } else { size };
    if size > MAX_SUBNET_SIZE {
        return Err(InitOptionError::SubnetSize(size));
    }

    for text in pools.iter().map(|text| text.trim()) {
        let pool = text.chars().take(64).collect();
        match text.parse::<Cidr>() {
            Err(source) => return Err(InitOptionError::InvalidPool { pool, source }),
            Ok(cidr) if size < u32::from(cidr.prefix) => return Err(InitOptionError::SubnetExceedsPool { pool, size }),
            Ok(_) => {}
        }
    }
    Ok(())
}

/// Validates `--data-path-port`. Port 0 selects the default.
pub(crate) fn check_data_path_port(port: u32) -> Result<(), InitOptionError> {
    match port {
        0 | 1024..=49151 => Ok(()),
        _ => Err(InitOptionError::DataPathPort(port)),
    }
}
