//! Applies plans (the desired links, addresses and routes) to a network namespace through netlink.
//!
//! The kernel handles netlink requests synchronously, so these functions rarely yield. They are `async` anyway, so that
//! slow requests could move to another thread without changing the callers.

use std::fs::File;
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use netlink::{Family, Socket, route};
use swarm_types::Cidr;

mod compat;
mod delay;
mod delay_line;
mod entries;
mod execute;
mod observe;
mod packet_port;
mod path_mtu;
mod pin;
pub(crate) mod program;
pub(crate) mod remembered;
pub(crate) mod sysctl;

pub use compat::tap_remedy;
pub use delay::{Delay, NETEM_REMEDY};
pub use delay_line::{DelayLine, LineNames};
pub(crate) use program::try_tap;

use crate::plan::{NetPlan, Step, diff};
use remembered::{Listing, LoadedTable};

/// The timeout of [`wait_until`]. The kernel processes link state changes at least once a second
/// (`linkwatch_schedule_work`).
const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);

/// An error while reading or changing the kernel's network state.
#[derive(Debug, thiserror::Error)]
pub enum NetError {
    /// A netlink request failed.
    #[error("{what}: {why}")]
    Netlink {
        /// The operation that failed.
        what: String,
        /// The kernel's error message.
        why: String,
        /// The `errno` value, if the error came from the kernel.
        code: Option<i32>,
    },
    /// A namespace or sysctl couldn't be opened or written.
    #[error("{what}: {source}")]
    Io {
        /// The operation that failed.
        what: String,
        /// Why it failed.
        source: std::io::Error,
    },
    /// An address couldn't be allocated.
    #[error(transparent)]
    Ipam(#[from] crate::plan::IpamError),
    /// The request is inconsistent, or conflicts with the current state.
    #[error("{0}")]
    Invalid(String),
}

pub(crate) fn io(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> NetError {
    let what = what.into();
    move |source| NetError::Io { what, source }
}

pub(crate) fn netlink(what: impl Into<String>) -> impl FnOnce(netlink::Error) -> NetError {
    let what = what.into();
    move |error| NetError::Netlink { what, why: error.to_string(), code: Some(error.errno as i32) }
}

impl NetError {
    /// Returns whether the kernel reported that the object already exists.
    pub fn is_already_exists(&self) -> bool {
        matches!(self, Self::Netlink { code: Some(nix::libc::EEXIST), .. })
    }
}

/// A handle to a network namespace and its netlink sockets. It keeps the namespace alive.
pub struct NetNamespace {
    /// The rtnetlink socket.
    socket: Arc<Socket>,
    /// The namespace file, or `None` for the calling thread's namespace.
    file: Option<File>,
    /// The netfilter socket, opened on first use.
    filter: OnceLock<Socket>,
    /// The nftables tables that this handle has loaded.
    pub(crate) loaded_tables: Mutex<Vec<LoadedTable>>,
    /// The latest conntrack listing of each address family.
    pub(crate) conntrack_listings: Mutex<Vec<Listing>>,
}

impl NetNamespace {
    /// Opens the caller's own namespace.
    pub fn current() -> Result<Self, NetError> {
        let socket = Socket::open(Family::Route).map_err(netlink("open netlink socket"))?;
        Ok(Self::new(socket, None))
    }

    /// Opens the namespace of a process.
    pub fn of_pid(pid: u32) -> Result<Self, NetError> {
        Self::at(Path::new(&format!("/proc/{pid}/ns/net")))
    }

    /// Opens the namespace that a file refers to.
    pub fn at(path: &Path) -> Result<Self, NetError> {
        let what = format!("open network namespace {}", path.display());
        Self::of_file(File::open(path).map_err(io(&what))?, what)
    }

    fn of_file(file: File, what: String) -> Result<Self, NetError> {
        let socket = within(&file, || Socket::open(Family::Route))?.map_err(netlink(what))?;
        Ok(Self::new(socket, Some(file)))
    }

    fn new(socket: Socket, file: Option<File>) -> Self {
        Self {
            socket: Arc::new(socket),
            file,
            filter: OnceLock::new(),
            loaded_tables: Mutex::default(),
            conntrack_listings: Mutex::default(),
        }
    }

    /// Returns the socket for nftables and conntrack. The socket is kept open, because closing it blocks until all
    /// pending nftables deletions have finished, which takes tens of milliseconds.
    pub(crate) fn filter(&self) -> Result<&Socket, NetError> {
        if let Some(filter) = self.filter.get() {
            return Ok(filter);
        }
        let filter = self.within(|| Socket::open(Family::Netfilter))?.map_err(netlink("open nftables socket"))?;
        Ok(self.filter.get_or_init(|| filter))
    }

    /// Makes the namespace match `plan`, and returns the steps that were executed. The list is empty if the namespace
    /// already matched.
    pub async fn apply(&self, plan: &NetPlan) -> Result<Vec<Step>, NetError> {
        self.apply_over(plan, self).await
    }

    /// Like [`apply`](Self::apply), but new VXLAN links send their packets through the `underlay` namespace.
    pub async fn apply_over(&self, plan: &NetPlan, underlay: &NetNamespace) -> Result<Vec<Step>, NetError> {
        let steps = diff(&self.observe(plan).await?, plan);
        self.execute_all(&steps, underlay).await?;
        Ok(steps)
    }

    pub(crate) async fn execute_all(&self, steps: &[Step], underlay: &NetNamespace) -> Result<(), NetError> {
        // Entering the namespace takes a thread, so consecutive sysctls share one.
        for batch in steps.chunk_by(|one, next| matches!((one, next), (Step::Sysctl(..), Step::Sysctl(..)))) {
            tracing::debug!(?batch, "network");
            match batch {
                [step] => self.execute(step, underlay).await?,
                sysctls => self.write_sysctls(sysctls)?,
            }
        }
        Ok(())
    }

    /// Deletes a link and, for a veth, its peer. Does nothing if the link doesn't exist.
    pub async fn delete_link(&self, name: &str) -> Result<(), NetError> {
        match self.socket.execute(&route::delete_link(name)) {
            Err(error) if !error.is_not_found() => Err(netlink(format!("delete link {name}"))(error)),
            _ => Ok(()),
        }
    }

    /// Deletes a container's veth pair on another thread. While many containers exit, each deletion can wait for a tenth
    /// of a second, because the kernel holds a global lock to clean up their namespaces.
    pub(crate) async fn delete_veth(&self, name: &str) -> Result<(), NetError> {
        let socket = self.socket.clone();
        let request = route::delete_link(name);
        let (done, result) = tokio::sync::oneshot::channel();

        // Tokio's blocking pool may be busy with images for minutes.
        let _ = std::thread::Builder::new().spawn(move || drop(done.send(socket.execute(&request))));
        match result.await {
            Ok(Err(error)) if !error.is_not_found() => Err(netlink(format!("delete link {name}"))(error)),
            Ok(_) => Ok(()),
            // The process limit didn't allow another thread.
            Err(_) => self.delete_link(name).await,
        }
    }

    /// Deletes a bridge and the veth interfaces attached to it. The veths are deleted explicitly, because the kernel
    /// takes a while to remove them after their containers' namespaces are gone.
    pub async fn delete_bridge(&self, name: &str) -> Result<(), NetError> {
        let found = self.observe(&NetPlan::default()).await?;
        for (port, _) in found.links.iter().filter(|(_, link)| link.master.as_deref() == Some(name)) {
            self.delete_link(port).await?;
        }
        self.delete_link(name).await
    }

    /// Brings a link up or down, independently of any plan.
    pub async fn set_up(&self, name: &str, up: bool) -> Result<(), NetError> {
        let what = format!("set {name} {}", if up { "up" } else { "down" });
        self.socket.execute(&route::set_up(name, up)).map_err(netlink(what))
    }

    /// Waits until `links` are operational and `addresses` accept packets.
    ///
    /// When both ends of a veth pair come up or a link gets an IPv6 address, the kernel finishes the change
    /// asynchronously. Until then it silently drops packets. On a busy machine, the change can take a long time.
    ///
    /// # Errors
    /// Fails if a link doesn't exist. A timeout is only logged.
    pub async fn wait_operational(&self, links: &[&str], addresses: &[Cidr]) -> Result<(), NetError> {
        for name in links {
            let is_operational = || self.socket.link(name).map(|link| link.operates);
            wait_until(&format!("link {name} is operational"), is_operational).await?;
        }
        for ip in addresses.iter().map(|cidr| cidr.address).filter(IpAddr::is_ipv6) {
            wait_until(&format!("{ip} receives packets"), || self.socket.receives(ip)).await?;
        }
        Ok(())
    }

    /// Moves a link into another namespace. The move brings the link down and removes its addresses.
    pub async fn move_link(&self, name: &str, into: &NetNamespace) -> Result<(), NetError> {
        let what = format!("move {name} into another network namespace");
        let current_namespace;
        let file = match &into.file {
            Some(file) => file,
            None => {
                current_namespace = File::open("/proc/thread-self/ns/net").map_err(io(&what))?;
                &current_namespace
            }
        };
        self.socket.execute(&route::move_link(name, file.as_fd())).map_err(netlink(what))
    }

    /// Runs `f` in this namespace.
    pub(crate) fn within<T: Send>(&self, f: impl FnOnce() -> T + Send) -> Result<T, NetError> {
        match &self.file {
            Some(file) => within(file, f),
            None => Ok(f()),
        }
    }
}

/// Polls until the kernel has finished an asynchronous change. On timeout, logs a warning and returns `Ok`, so that the
/// caller is never blocked forever.
async fn wait_until(what: &str, condition: impl Fn() -> Result<bool, netlink::Error>) -> Result<(), NetError> {
    let deadline = tokio::time::Instant::now() + SETTLE_TIMEOUT;
    while !condition().map_err(netlink(format!("check whether {what}")))? {
        if tokio::time::Instant::now() > deadline {
            tracing::warn!("timed out after {SETTLE_TIMEOUT:?} waiting until {what}");
            break;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Ok(())
}

/// Runs `f` in a network namespace. New sockets and `/proc/sys/net` belong to the current thread's namespace, so a
/// thread has to enter the namespace. A short-lived thread is used for that, so that a failure can't leave the caller's
/// thread in the wrong namespace, and `/proc/PID/ns/net` stays right for other processes.
fn within<T: Send>(namespace: &File, f: impl FnOnce() -> T + Send) -> Result<T, NetError> {
    in_thread("enter network namespace", || {
        nix::sched::setns(namespace, nix::sched::CloneFlags::CLONE_NEWNET)
            .map_err(|errno| io("enter network namespace")(errno.into()))?;
        Ok(f())
    })
}

/// Runs `f` on a new thread, so that namespace changes don't affect the caller.
fn in_thread<T: Send>(what: &str, f: impl FnOnce() -> Result<T, NetError> + Send) -> Result<T, NetError> {
    let panicked = || io(what)(std::io::Error::other("helper thread panicked"));
    std::thread::scope(|scope| scope.spawn(f).join().unwrap_or_else(|_| Err(panicked())))
}
