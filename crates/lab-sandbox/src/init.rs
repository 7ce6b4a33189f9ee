//! The sandbox's init process (sandbox-init), which is PID 1 of the lab. It builds the sandbox from inside, starts each
//! node's init process, and kills, pauses or restarts nodes on request. It exits on request, or when the process that
//! booted the sandbox exits without detaching. Its exit kills everything in the sandbox.
//!
//! It runs a single poll loop and must have no other thread when it forks.

mod node_disks;
mod node_reports;

use std::fs;
use std::io::Read;
use std::net::Ipv4Addr;
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::path::Path;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::libc;
use nix::poll::PollTimeout;
use nix::sched::CloneFlags;
use nix::sys::signal::{Signal, kill};
use nix::sys::signalfd::SignalFd;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use overlay_network::apply::{Delay, DelayLine, LineNames, NETEM_REMEDY};
use overlay_network::plan::{LinkKind, LinkPlan, Namespace, NetPlan, RoutePlan};
use overlay_network::{Cidr, Mac, NetNamespace};

use crate::cgroup::{self, Hierarchy};
use crate::fault::{self, Fault, NodeFaults, Protocol};
use crate::forwarded::Forwards;
use crate::node_init::{Lasting, Parent};
use crate::process_tree::signal_tree;
use crate::protocol::{DownNode, FaultState, Readable, Reply, Request};
use crate::{
    NodeSpec, SandboxError, SandboxSpec, backup, internet, io_error, neighbors, node_init, process, protocol, root,
    share,
};

/// The bridge that connects the nodes.
const BRIDGE: &str = "lab0";
/// The bridge's address, which is the nodes' default gateway. The gateway immediately answers unroutable packets with
/// an ICMP "unreachable" error.
const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 1);
const PREFIX: u8 = 24;
/// How long a node's init process may take to become ready. It normally takes a few milliseconds.
const NODE_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs the sandbox's init process. It is PID 1, so its exit terminates the sandbox.
pub fn main(dir: &Path, spec: &SandboxSpec, socket: &OwnedFd, with_cgroups: bool) -> ! {
    let code = match Init::build(dir, spec, with_cgroups) {
        Ok(mut init) => {
            let sent = protocol::send(socket.as_fd(), &Reply::Done, &[]);
            if sent.is_ok() {
                container_runtime::memory::give_back();
                init.serve(socket);
            }
            0
        }
        Err(error) => {
            let message = error.to_string();
            let _ = protocol::send(socket.as_fd(), &Reply::Failed { message }, &[]);
            1
        }
    };
    // SAFETY: Exits the forked process without running the guard's destructors.
    unsafe { libc::_exit(code) }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Running,
    Paused,
    Dead,
}

struct Node {
    spec: NodeSpec,
    pid: Pid,
    state: State,
    /// The node's packet delay and the PID of the process that implements it. Only used if the kernel has no netem.
    delay_line: Option<(Delay, Pid)>,
    /// The socket on which the node's init process reports, while the node has power.
    reports: Option<OwnedFd>,
    is_daemon_down: bool,
    /// The size of the node's small disk, if it has one.
    disk_bytes: Option<u64>,
}

struct Init<'a> {
    spec: &'a SandboxSpec,
    hierarchies: Option<Vec<Hierarchy>>,
    nodes: Vec<Node>,
    faults: Vec<Fault>,
    /// The forwarder's connection and its latest report.
    forwards: Option<(RawFd, Forwards)>,
    runtime: tokio::runtime::Runtime,
    listener: OwnedFd,
    signals: SignalFd,
}

/// The init process of a node that is starting, with two pipes: one for telling the process to continue, and one on
/// which the process reports its progress.
struct Starting {
    pid: Pid,
    go: OwnedFd,
    ready: fs::File,
    reports: OwnedFd,
}

impl<'a> Init<'a> {
    fn build(dir: &Path, spec: &'a SandboxSpec, with_cgroups: bool) -> Result<Self, SandboxError> {
        let mut hierarchies = with_cgroups.then(cgroup::hierarchies);
        if !spec.trusted
            && let Some(hierarchies) = &mut hierarchies
        {
            // Leave out the `devices` cgroup controller, which only the machine's root user can use. An untrusted
            // sandbox doesn't need the controller, because its users can't create device nodes.
            hierarchies.retain(|hierarchy| hierarchy.options != "devices");
        }
        if hierarchies.is_some() {
            nix::sched::unshare(CloneFlags::CLONE_NEWCGROUP).map_err(io_error("create a cgroup namespace"))?;
        }

        root::enter_sandbox(dir, spec, hierarchies.as_deref())?;
        if let Some(hierarchies) = &hierarchies {
            root::enter_leaf_cgroups(hierarchies)?;
        }
        nix::unistd::sethostname(&spec.name).map_err(io_error("set the hostname"))?;

        let signals = process::signal_fd(&[Signal::SIGCHLD, Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP])?;
        let listener = listen(spec, None)?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(io_error("start the async runtime"))?;

        let mut init = Self {
            spec,
            hierarchies,
            nodes: Vec::new(),
            faults: Vec::new(),
            forwards: None,
            runtime,
            listener,
            signals,
        };
        init.make_bridge()?;
        init.start_all()?;
        Ok(init)
    }

    /// Creates the bridge that connects the nodes.
    fn make_bridge(&self) -> Result<(), SandboxError> {
        let mut bridge = LinkPlan::new(BRIDGE, LinkKind::Bridge);
        // If the lab spans several sandboxes (shares), only one of them has the gateway's address.
        let share = self.spec.share.as_ref();
        if share.is_none_or(|share| share.gateway) {
            bridge.mac = Some(Mac::of_ip(GATEWAY));
            bridge.addresses.extend(Cidr::new(GATEWAY, PREFIX));
        }

        // The uplink leads to the lab's other sandboxes, or else to the internet.
        let uplink_name = match share {
            Some(share) => Some(share.uplink.as_str()),
            None => self.spec.internet.is_some().then_some(internet::LINK),
        };
        let mut links = vec![LinkPlan::new("lo", LinkKind::Existing), bridge];
        if let Some(name) = uplink_name {
            let mut uplink = LinkPlan::new(name, LinkKind::Existing);
            uplink.master = Some(BRIDGE.into());
            links.push(uplink);
        }

        let plan = NetPlan {
            links,
            // If `br_netfilter` is loaded, keep firewall rules from applying to traffic between the nodes.
            sysctls_if_present: vec![("net/bridge/bridge-nf-call-iptables".into(), "0".into())],
            // Make the gateway answer unroutable packets with ICMP "unreachable" errors. The kernel sends these errors
            // only if forwarding is on. By default it sends one per second, and clearing bit 3 of `icmp_ratemask` lifts
            // that limit. The routing code has a second rate limit, which starts after a burst of five errors and can't
            // be changed per namespace.
            sysctls: vec![("net/ipv4/ip_forward".into(), "1".into()), ("net/ipv4/icmp_ratemask".into(), "6160".into())],
            ..NetPlan::default()
        };
        self.runtime.block_on(async { NetNamespace::current()?.apply(&plan).await }).map(drop).map_err(network_error)
    }

    /// Starts all nodes in parallel: creates their init processes, connects them to the network, then waits until they
    /// are ready.
    fn start_all(&mut self) -> Result<(), SandboxError> {
        let mut started = Vec::new();
        for node in self.spec.local_nodes() {
            started.push(self.clone_node(node, self.first_boot(node)?)?);
        }

        for (index, (node, starting)) in self.spec.local_nodes().zip(&started).enumerate() {
            await_status(node, starting, process::NETWORK_READY)?;
            self.connect_node(index, node, starting.pid)?;
            release(starting)?;
        }

        for (node, starting) in self.spec.local_nodes().zip(started) {
            await_status(node, &starting, process::READY)?;
            self.nodes.push(Node {
                spec: node.clone(),
                pid: starting.pid,
                state: State::Running,
                delay_line: None,
                reports: Some(starting.reports),
                is_daemon_down: false,
                disk_bytes: None,
            });
        }
        self.pin_neighbors()
    }

    /// Updates the ARP entries of a large cluster after a node was switched on or off.
    fn pin_neighbors(&self) -> Result<(), SandboxError> {
        if self.nodes.len() <= neighbors::MAX_NODES_WITH_ARP {
            return Ok(());
        }
        let live = self.nodes.iter().filter(|node| node.state != State::Dead);
        let live: Vec<_> = live.map(|node| (node.pid, node.spec.address)).collect();
        self.runtime.block_on(neighbors::pin(&live)).map_err(network_error)
    }

    /// Returns what a node has when it's switched on.
    fn first_boot(&self, node: &NodeSpec) -> Result<Lasting, SandboxError> {
        // Create the socket at a path that the node can't see, so that nothing in the node can replace it.
        Ok(Lasting { listener: listen(self.spec, Some(node))?, daemon: None })
    }

    fn restart(&mut self, index: usize, lasting: Lasting) -> Result<(), SandboxError> {
        let spec = self.nodes[index].spec.clone();
        self.end_delay_line(index);
        let starting = self.clone_node(&spec, lasting)?;
        self.nodes[index].pid = starting.pid;

        await_status(&spec, &starting, process::NETWORK_READY)?;
        self.connect_node(index, &spec, starting.pid)?;
        if let Some(broken) = fault::compile(&self.faults, &self.spec.nodes).remove(&spec.name) {
            self.apply_node_faults(index, &broken)?;
        }

        release(&starting)?;
        await_status(&spec, &starting, process::READY)?;
        let node = &mut self.nodes[index];
        node.state = State::Running;
        node.reports = Some(starting.reports);
        node.is_daemon_down = false;
        self.pin_neighbors()
    }

    /// Forks a node's init process into new namespaces, puts it in its cgroups, and lets it start.
    fn clone_node(&self, node: &NodeSpec, lasting: Lasting) -> Result<Starting, SandboxError> {
        // The child waits for a byte from `go`, and this process reads the child's progress from `ready`.
        let (go_read, go) = process::pipe()?;
        let (ready, ready_write) = process::pipe()?;
        let (reports, reports_write) = protocol::pair()?;
        let parent = Parent { go: go_read, ready: ready_write, reports: reports_write };

        let mut flags = libc::CLONE_NEWNS | libc::CLONE_NEWPID | libc::CLONE_NEWIPC;
        if self.spec.trusted {
            // Only a trusted sandbox creates the node's network and UTS namespaces here. In an untrusted sandbox,
            // `Host::start` creates them later.
            flags |= libc::CLONE_NEWNET | libc::CLONE_NEWUTS;
        }
        let run = || node_init::main(self.spec, node, self.hierarchies.as_deref(), lasting, parent);
        let (pid, (go, ready, reports)) = process::fork_into(flags, (go, ready, reports), run)
            .map_err(io_error(format!("create the namespaces of node {}", node.name)))?;

        if let Some(hierarchies) = &self.hierarchies {
            let groups = cgroup::node_groups(Path::new(root::CGROUP), hierarchies, &node.name);
            for group in &groups {
                cgroup::make_group(group).map_err(io_error(format!("create cgroup {}", group.display())))?;
            }
            cgroup::enter(&groups, pid.as_raw())?;
        }

        let starting = Starting { pid, go, ready, reports };
        release(&starting)?;
        Ok(starting)
    }

    /// Connects the node's `eth0` to the bridge with a veth pair.
    fn connect_node(&self, index: usize, node: &NodeSpec, pid: Pid) -> Result<(), SandboxError> {
        let port = line_names(index).port;
        let address = node.address;
        let process = pid.as_raw().cast_unsigned();

        let mut veth = LinkPlan::new(
            &port,
            LinkKind::Veth {
                peer: "eth0".into(),
                peer_mac: Some(Mac::of_ip(address)),
                peer_namespace: Namespace::Pid(process),
            },
        );
        veth.master = Some(BRIDGE.into());
        let bridge_side = NetPlan { links: vec![veth], ..NetPlan::default() };

        let mut eth0 = LinkPlan::new("eth0", LinkKind::Existing);
        eth0.addresses.extend(Cidr::new(address, PREFIX));
        let node_side = NetPlan {
            links: vec![LinkPlan::new("lo", LinkKind::Existing), eth0],
            routes: vec![RoutePlan {
                destination: Cidr::ALL_IPV4,
                via: Some(if self.spec.internet.is_some() { internet::ROUTER } else { GATEWAY }.into()),
                dev: "eth0".into(),
            }],
            sysctls: vec![("net/ipv4/ip_forward".into(), "1".into())],
            ..NetPlan::default()
        };

        let connect = async {
            let here = NetNamespace::current()?;
            // Delete any leftover veth pair, because a killed node's network namespace can linger for a moment.
            here.delete_link(&port).await?;
            here.apply(&bridge_side).await?;
            let inside = NetNamespace::of_pid(process)?;
            inside.apply(&node_side).await?;
            if !self.spec.trusted {
                // Docker Engine creates its own. A node also works on a kernel without nftables, which `doctor` reports.
                let _ = inside.create_docker_user_chain();
            }

            inside.wait_operational(&["eth0"], &[]).await?;
            here.wait_operational(&[&port], &[]).await
        };
        self.runtime.block_on(connect).map_err(network_error)
    }

    /// Serves requests until shutdown.
    fn serve(&mut self, runner: &OwnedFd) {
        let mut attached = true;
        let mut clients: Vec<OwnedFd> = Vec::new();
        loop {
            let mut fds = vec![self.signals.as_fd(), self.listener.as_fd()];
            fds.extend(clients.iter().map(AsFd::as_fd));
            fds.extend(self.nodes.iter().flat_map(|node| &node.reports).map(AsFd::as_fd));
            if attached {
                fds.push(runner.as_fd());
            }
            let ready = match Readable::poll(&fds, PollTimeout::NONE) {
                Ok(ready) => ready,
                Err(Errno::EINTR) => continue,
                Err(_) => return,
            };

            if ready.has(&self.signals) && self.on_signals() {
                return;
            }
            if ready.has(runner) {
                // The only request that can arrive here from the process that booted the sandbox is `Detach`. Any other
                // result means that the booting process has exited, so shut the sandbox down.
                let Ok(Some((Request::Detach, _))) = protocol::recv(runner.as_fd()) else { return };
                // Mark the sandbox as detached before replying, because the process that booted the sandbox may exit as
                // soon as it has the reply.
                attached = false;
                let _ = protocol::send(runner.as_fd(), &Reply::Done, &[]);
            }

            // A report comes first, and a reboot changes the descriptors, so poll again before serving clients.
            if self.on_reports(&ready) {
                continue;
            }
            let must_shut_down = self.on_clients(&mut clients, &ready);
            if must_shut_down {
                return;
            }
            if ready.has(&self.listener)
                && let Ok(client) = protocol::accept(self.listener.as_fd())
            {
                clients.push(client);
            }
        }
    }

    /// Serves one request from each client that has sent one, and drops those that have disconnected. Returns `true` if
    /// a client requests shutdown.
    fn on_clients(&mut self, clients: &mut Vec<OwnedFd>, ready: &Readable) -> bool {
        let mut end = false;
        clients.retain(|client| {
            if !ready.has(client) {
                return true;
            }
            match protocol::recv::<Request>(client.as_fd()) {
                Ok(Some((request, files))) => {
                    end |= matches!(request, Request::Shutdown);
                    self.serve_client(client, &request, files).is_ok()
                }
                Ok(None) | Err(_) => {
                    self.forwards.take_if(|(owner_fd, _)| *owner_fd == client.as_raw_fd());
                    false
                }
            }
        });
        end
    }

    /// Handles one request. An error means that the client has disconnected.
    fn serve_client(&mut self, client: &OwnedFd, request: &Request, files: Vec<OwnedFd>) -> Result<(), SandboxError> {
        let (reply, file) = match request {
            Request::Socket { protocol } => match open_socket(*protocol) {
                Ok(file) => (Reply::Done, Some(file)),
                Err(error) => (Reply::Failed { message: error.to_string() }, None),
            },
            Request::SetForwards { forwards } => {
                self.forwards = Some((client.as_raw_fd(), forwards.clone()));
                (Reply::Done, None)
            }
            request => (self.handle_request(request, files).unwrap_or_else(Reply::from), None),
        };

        let files: Vec<_> = file.iter().map(AsFd::as_fd).collect();
        protocol::send(client.as_fd(), &reply, &files)
    }

    /// Handles pending signals and returns `true` if one of them requests shutdown.
    fn on_signals(&mut self) -> bool {
        let mut end = false;
        while let Ok(Some(info)) = self.signals.read_signal() {
            let child = u32::try_from(libc::SIGCHLD).unwrap_or_default();
            end |= info.ssi_signo != child;
        }

        while let Ok(status) = waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            let pid = match status {
                WaitStatus::Exited(pid, _) | WaitStatus::Signaled(pid, _, _) => pid,
                WaitStatus::StillAlive => break,
                _ => continue,
            };
            self.reaped(pid);
        }
        end
    }

    fn reaped(&mut self, pid: Pid) {
        if let Some(node) = self.nodes.iter_mut().find(|node| node.pid == pid) {
            node.state = State::Dead;
        }

        let owns_delay_line = |node: &Node| node.delay_line.is_some_and(|(_, line)| line == pid);
        if let Some(index) = self.nodes.iter().position(owns_delay_line) {
            // The process that delays the node's packets was killed, perhaps by the OOM killer. The node's traffic
            // passed through that process, so remove the delay fault and reconnect the node directly.
            let node = &mut self.nodes[index];
            node.delay_line = None;
            let name = &node.spec.name;
            self.faults.retain(|fault| !matches!(fault, Fault::Delay { node, .. } if node == name));
            let _ = self.bypass_delay_line(index);
        }
    }

    fn handle_request(&mut self, request: &Request, files: Vec<OwnedFd>) -> Result<Reply, SandboxError> {
        match request {
            Request::KillNode { node } => {
                let index = self.index(node)?;
                self.kill_node(index)?;
                Ok(Reply::Done)
            }
            Request::PauseNode { node } => self.pause_node(node),
            Request::StartNode { node } => self.start_node(node),
            Request::BackUp { node } => self.copy_backup(node, files, backup::pack),
            Request::Restore { node } => self.copy_backup(node, files, backup::unpack),
            Request::SaveLayers { powers_off } => self.save_memory(*powers_off),
            Request::LimitDisk { node, bytes } => self.limit_disk(node, *bytes),
            Request::Fault { fault } => self.add_fault(fault),
            Request::Heal { node } => {
                if let Some(node) = node {
                    self.require_node(node)?;
                }
                self.set_faults(fault::heal(&self.faults, node.as_deref()))
            }
            Request::Faults => Ok(Reply::Faults(self.fault_state())),
            Request::Forwards => Ok(Reply::Forwards(self.forwards.as_ref().map(|(_, forwards)| forwards.clone()))),
            Request::Shutdown => Ok(Reply::Done),
            Request::Detach => Err(SandboxError::Remote(
                "only the process that started the sandbox can move it to the background".into(),
            )),
            Request::Spawn { .. }
            | Request::Signal { .. }
            | Request::Service { .. }
            | Request::Socket { .. }
            | Request::SetForwards { .. } => Err(SandboxError::Remote(
                "the sandbox's init process can't run programs; send the request to a node instead".into(),
            )),
        }
    }

    fn fault_state(&self) -> FaultState {
        let mut state = FaultState { faults: self.faults.clone(), ..FaultState::default() };
        for node in &self.nodes {
            let name = &node.spec.name;
            if node.state != State::Running {
                state.nodes.push(DownNode { name: name.clone(), paused: node.state == State::Paused });
            }
            if node.state != State::Dead && node.is_daemon_down {
                state.stopped_daemons.push(name.clone());
            }
            state.small_disks.extend(node.disk_bytes.map(|bytes| (name.clone(), bytes)));
        }
        state
    }

    fn pause_node(&mut self, node: &str) -> Result<Reply, SandboxError> {
        let index = self.index(node)?;
        match self.nodes[index].state {
            State::Dead => Err(SandboxError::Remote(format!("node {node} is down"))),
            State::Paused => Ok(Reply::Done),
            State::Running => {
                signal_tree(self.nodes[index].pid, Signal::SIGSTOP);
                self.nodes[index].state = State::Paused;
                Ok(Reply::Done)
            }
        }
    }

    fn start_node(&mut self, node: &str) -> Result<Reply, SandboxError> {
        let index = self.index(node)?;
        match self.nodes[index].state {
            State::Running => Ok(Reply::Started { fresh: false }),
            State::Paused => {
                signal_tree(self.nodes[index].pid, Signal::SIGCONT);
                self.nodes[index].state = State::Running;
                Ok(Reply::Started { fresh: false })
            }
            State::Dead => {
                self.restart(index, self.first_boot(&self.nodes[index].spec)?)?;
                Ok(Reply::Started { fresh: true })
            }
        }
    }

    fn add_fault(&mut self, fault: &Fault) -> Result<Reply, SandboxError> {
        for name in fault.nodes() {
            self.require_node(name)?;
        }
        if let Some(node) = fault.at().filter(|node| self.state(node) == Some(State::Dead)) {
            let why = format!("{node} is switched off: run `swarmlab fault start {node}` first");
            return Err(SandboxError::Refused(why));
        }

        let wanted =
            fault::add(&self.faults, fault.clone()).map_err(|error| SandboxError::Refused(error.to_string()))?;
        self.set_faults(wanted)
    }

    fn state(&self, name: &str) -> Option<State> {
        self.nodes.iter().find(|node| node.spec.name == name).map(|node| node.state)
    }

    /// Applies the faults in `wanted` on every node that is powered on. If that fails on one node, the changes on the
    /// other nodes are rolled back.
    fn set_faults(&mut self, wanted: Vec<Fault>) -> Result<Reply, SandboxError> {
        let before = fault::compile(&self.faults, &self.spec.nodes);
        let after = fault::compile(&wanted, &self.spec.nodes);

        let mut rollback = Vec::new();
        for index in 0..self.nodes.len() {
            let node = &self.nodes[index];
            let old = before.get(&node.spec.name).cloned().unwrap_or_default();
            let new = after.get(&node.spec.name).cloned().unwrap_or_default();
            if node.state == State::Dead || old == new {
                continue;
            }

            // A node that fails is rolled back too, because some of its faults may have been applied.
            rollback.push((index, old));
            if let Err(error) = self.apply_node_faults(index, &new) {
                for (attempted, previous_faults) in &rollback {
                    // Ignore errors from the rollback, so that the caller gets the original error. They are unlikely,
                    // because the previous faults were applied successfully before.
                    let _ = self.apply_node_faults(*attempted, previous_faults);
                }
                return Err(error);
            }
        }

        self.faults = wanted;
        Ok(Reply::Done)
    }

    /// Replaces the faults in one node's network namespace.
    fn apply_node_faults(&mut self, index: usize, faults: &NodeFaults) -> Result<(), SandboxError> {
        let pid = self.nodes[index].pid.as_raw().cast_unsigned();
        let name = self.nodes[index].spec.name.clone();
        let refused = |error: overlay_network::NetError| SandboxError::Refused(format!("{name}: {error}"));

        // Set the delay first, because it is the step that may be unsupported.
        let delayed = async { NetNamespace::of_pid(pid)?.set_delay("eth0", faults.delay).await };
        let by_kernel = self.runtime.block_on(delayed).map_err(refused)?;
        self.set_delay_line(index, if by_kernel { None } else { faults.delay })?;
        let filtered = async {
            NetNamespace::current()?.send_single_segments(&line_names(index).port, !faults.path_mtus.is_empty())?;
            let inside = NetNamespace::of_pid(pid)?;
            inside.limit_path_mtus(&faults.path_mtus)?;
            inside.apply_faults(&faults.rules).await
        };
        self.runtime.block_on(filtered).map(drop).map_err(refused)
    }

    /// Starts, replaces or stops the process that delays the node's outgoing packets.
    fn set_delay_line(&mut self, index: usize, wanted: Option<Delay>) -> Result<(), SandboxError> {
        if self.nodes[index].delay_line.map(|(delay, _)| delay) == wanted {
            return Ok(());
        }
        if self.nodes[index].delay_line.is_some() {
            self.bypass_delay_line(index)?;
            self.end_delay_line(index);
        }
        let Some(delay) = wanted else { return Ok(()) };

        let names = line_names(index);
        let inserted = self.runtime.block_on(async { NetNamespace::current()?.insert_delay_line(&names).await });
        let line = inserted.map_err(|error| {
            let name = &self.nodes[index].spec.name;
            SandboxError::Refused(format!(
                "{name}: can't delay packets, because this kernel doesn't have netem and the fallback couldn't be set \
                 up: {error}. To enable netem, run: {NETEM_REMEDY}"
            ))
        })?;

        let program = match process::fork() {
            Ok(Some(pid)) => pid,
            Ok(None) => delay_line(line, delay),
            Err(errno) => {
                let _ = self.bypass_delay_line(index);
                return Err(io_error("start the process that delays packets")(errno));
            }
        };
        self.nodes[index].delay_line = Some((delay, program));
        Ok(())
    }

    /// Reconnects the node's veth directly to the bridge.
    fn bypass_delay_line(&self, index: usize) -> Result<(), SandboxError> {
        let names = line_names(index);
        self.runtime.block_on(async { NetNamespace::current()?.remove_delay_line(&names).await }).map_err(network_error)
    }

    fn end_delay_line(&mut self, index: usize) {
        if let Some((_, program)) = self.nodes[index].delay_line.take() {
            let _ = kill(program, Signal::SIGKILL);
            while waitpid(program, None) == Err(Errno::EINTR) {}
        }
    }

    fn kill_node(&mut self, index: usize) -> Result<(), SandboxError> {
        let node = &mut self.nodes[index];
        if node.state == State::Dead {
            return Ok(());
        }

        let _ = kill(node.pid, Signal::SIGKILL);
        // This returns once every process in the node's PID namespace is gone.
        while waitpid(node.pid, None) == Err(Errno::EINTR) {}
        node.state = State::Dead;
        node.reports = None;
        let name = node.spec.name.clone();
        self.end_delay_line(index);

        if let Some(hierarchies) = &self.hierarchies {
            for group in cgroup::node_groups(Path::new(root::CGROUP), hierarchies, &name) {
                cgroup::remove_group(&group).map_err(io_error(format!("remove cgroup {}", group.display())))?;
            }
        }

        let names = line_names(index);
        let remove = async {
            let here = NetNamespace::current()?;
            here.delete_delay_links(&names).await?;
            here.delete_link(&names.port).await
        };
        self.runtime.block_on(remove).map_err(network_error)?;
        self.pin_neighbors()
    }

    fn index(&self, name: &str) -> Result<usize, SandboxError> {
        self.nodes.iter().position(|node| node.spec.name == name).ok_or_else(|| unknown(name))
    }

    /// Fails if the lab has no node with this name. The node may run in this sandbox or in another of the lab's
    /// sandboxes.
    fn require_node(&self, name: &str) -> Result<(), SandboxError> {
        self.spec.nodes.iter().any(|node| node.name == name).then_some(()).ok_or_else(|| unknown(name))
    }
}

fn unknown(node: &str) -> SandboxError {
    SandboxError::Remote(format!("no node named {node:?}"))
}

/// Creates the listening socket for a node's init process, or for the sandbox's init process if `node` is `None`.
/// Processes in a node can't reach or replace the socket's path.
fn listen(spec: &SandboxSpec, node: Option<&NodeSpec>) -> Result<OwnedFd, SandboxError> {
    let state = Path::new(root::STATE);
    if spec.share.is_none() {
        let folder = node.map_or_else(|| state.to_owned(), |node| super::state::node_dir(state, &node.name));
        return protocol::listen_at(&folder.join("init.sock"));
    }
    let path = root::doors().join(if node.is_some() { share::NODE_SOCKET } else { share::SANDBOX_SOCKET });
    let listener = protocol::listen_at(&path)?;
    share::make_world_accessible(&path)?;
    Ok(listener)
}

/// Returns the interface names of a node's bridge port and of the devices that are used to delay its packets.
fn line_names(index: usize) -> LineNames {
    let named = |kind: &str| format!("{kind}{}", index + 1);
    LineNames {
        port: named("port"),
        bridge: BRIDGE.into(),
        between: named("slow"),
        near: named("near"),
        far: named("far"),
    }
}

/// Runs the process that delays packets, until the sandbox's init process kills it.
fn delay_line(line: DelayLine, delay: Delay) -> ! {
    let _ = nix::sys::prctl::set_name(c"delay-line");
    // Close the inherited descriptors, or this process would keep its parent's connections open.
    let ends = line.ends().map(|end| end.as_raw_fd());
    container_runtime::close_all_but(&ends);
    let seed = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).map_or(0, |now| now.as_micros());
    line.run(delay, u64::try_from(seed).unwrap_or_default());
    // SAFETY: Exits the forked process without running the parent's destructors.
    unsafe { libc::_exit(1) }
}

/// Opens a socket in the lab's network. Its traffic comes from the bridge's address.
fn open_socket(protocol: Protocol) -> Result<OwnedFd, SandboxError> {
    let kind = match protocol {
        Protocol::Tcp => SockType::Stream,
        Protocol::Udp => SockType::Datagram,
    };
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    socket(AddressFamily::Inet, kind, flags, None).map_err(io_error("open a socket in the lab's network"))
}

fn release(starting: &Starting) -> Result<(), SandboxError> {
    nix::unistd::write(&starting.go, b"g")
        .map(drop)
        .map_err(io_error("send the start signal to the node's init process"))
}

/// Waits for a node's init process to send the byte `expected`. Anything else on the pipe is an error message.
fn await_status(node: &NodeSpec, starting: &Starting, expected: u8) -> Result<(), SandboxError> {
    let failed = |why: String| SandboxError::Remote(format!("node {}: {why}", node.name));
    if !protocol::wait_readable(starting.ready.as_fd(), Instant::now() + NODE_TIMEOUT) {
        return Err(failed("the node's init process didn't become ready in time".into()));
    }

    let mut message = String::new();
    let mut first = [0u8; 1];
    match (&starting.ready).read(&mut first) {
        Ok(1) if first[0] == expected => Ok(()),
        Ok(1) => {
            message.push(char::from(first[0]));
            let _ = (&starting.ready).read_to_string(&mut message);
            Err(failed(message))
        }
        _ => Err(failed("the node's init process exited during startup".into())),
    }
}

fn network_error(error: overlay_network::NetError) -> SandboxError {
    SandboxError::Network { what: "lab network", source: error.into() }
}
