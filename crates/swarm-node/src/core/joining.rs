//! `docker swarm init` and `docker swarm join`.

use std::net::{IpAddr, SocketAddr};

use swarm_manager::address_pools;
use swarm_manager::ca::{JoinToken, format_token, token_digest};
use swarm_manager::control_api::check_first_spec;
use swarm_manager::manager::{Manager, ManagerConfig, first_network_keys};
use swarm_types::{
    Cluster, ClusterId, EncryptionKey, JoinTokens, ManagerPeer, NodeCertificate, NodeId, NodeRole, RootCa,
    SecretString, Timestamp,
};
use tokio::task::AbortHandle;
use tracing::{error, info, warn};

use super::active_node::{ActiveNode, remove_state};
use super::address::{advertise_addr, data_path_addr, listen_addr, remote_addr, system_addr};
use super::first_certificate::certificate_by_token;
use super::handle::Reply;
use super::identity::Identity;
use super::issuing::new_node;
use super::managing::{RunningManager, role_text};
use super::messages::internal;
use super::secrets::{fresh_secrets, no_random, random_bytes};
use super::{
    Context, Core, InitOptions, JOIN_TIMEOUT, JoinOptions, LoopEvent, NodeError, NodeErrorKind, messages, random_id,
    seed,
};
use crate::ca::{NewKey, Root, issue_node_certificate, read_request, root_digest};
use crate::storage::create_private_dir;
use crate::transport::wire::Issued;
use crate::transport::{SWARM_PORT, dial_local_addr};

/// A `docker swarm join` request that is waiting for the node's certificate.
pub(super) struct Joining {
    reply: Option<Reply<NodeId>>,
    until: Timestamp,
    work: AbortHandle,
}

/// A validated `docker swarm join` request.
struct JoinRequest {
    options: JoinOptions,
    /// The digest of the root CA certificate, from the token.
    root_digest: String,
    managers: Vec<String>,
    listen: SocketAddr,
    /// `None` if the address is to be taken from the route to a manager.
    advertise: Option<SocketAddr>,
    data_path: Option<IpAddr>,
}

/// A `docker swarm join` request that has obtained the node's certificate.
pub(crate) struct Entered {
    issued: Issued,
    key: SecretString,
    listen: SocketAddr,
    advertise: SocketAddr,
    address_was_detected: bool,
    data_path: Option<IpAddr>,
    manager_addr: String,
}

impl Joining {
    pub fn deadline(&self) -> Option<Timestamp> {
        self.reply.is_some().then_some(self.until)
    }

    pub fn clock_set(&mut self, offset_nanos: i64) {
        self.until = self.until.moved(offset_nanos);
    }

    pub fn tick(&mut self, now: Timestamp) {
        if now >= self.until
            && let Some(reply) = self.reply.take()
        {
            let _ = reply.send(Err(messages::join_timed_out()));
        }
    }

    pub fn cancel(self) {
        self.work.abort();
        if let Some(reply) = self.reply {
            let _ = reply.send(Err(messages::left_while_joining()));
        }
    }
}

impl Core {
    /// Handles `docker swarm init`.
    pub(super) fn init(&mut self, options: InitOptions, reply: Reply<NodeId>) {
        if options.force_new_cluster && self.active.is_some() {
            return self.force_new_cluster(options, reply);
        }
        match self.create_swarm(options) {
            Ok(mut active) => {
                active.set_entering(reply, self.context.now().plus(JOIN_TIMEOUT));
                self.active = Some(Box::new(active));
            }
            Err(error) => drop(reply.send(Err(error))),
        }
    }

    fn create_swarm(&mut self, options: InitOptions) -> Result<ActiveNode, NodeError> {
        if self.is_taken() {
            return Err(if options.force_new_cluster {
                messages::not_a_manager()
            } else {
                messages::already_in_swarm()
            });
        }
        if options.force_new_cluster && self.has_log_without_identity() {
            return Err(messages::half_a_backup(&self.context.dir));
        }

        let addresses = self.check_init(&options)?;
        self.context.epoch += 1;
        let active = activate_with(&self.context, |context| first_state(context, &options, addresses))?;
        info!("created a swarm with node {} as its first manager", active.identity.node);
        Ok(active)
    }

    /// Validates the options before any state is changed.
    pub(super) fn check_init(&self, options: &InitOptions) -> Result<Addresses, NodeError> {
        check_first_spec(&options.spec)?;
        address_pools::check(&options.default_addr_pool, options.subnet_size).map_err(internal)?;
        address_pools::check_data_path_port(options.data_path_port).map_err(internal)?;

        let mut listen = listen_addr(&options.listen_addr, self.context.options.listen_addr)?;
        self.default_port(&mut listen, &options.listen_addr);
        let advertise = match advertise_addr(&options.advertise_addr, listen)? {
            Some(addr) => addr,
            None => match self.context.options.advertise_addr {
                Some(ip) => SocketAddr::new(ip, listen.port()),
                None => SocketAddr::new(system_addr()?, listen.port()),
            },
        };
        let data_path = data_path_addr(&options.data_path_addr)?;

        let already_listening = self.active.as_ref().is_some_and(|active| active.listens_at(listen));
        if !already_listening {
            check_port_free(listen)?;
        }
        Ok(Addresses { listen, advertise, data_path })
    }

    /// Handles `docker swarm join`.
    pub(super) fn join(&mut self, options: JoinOptions, reply: Reply<NodeId>) {
        if self.is_taken() {
            return drop(reply.send(Err(messages::already_in_swarm())));
        }
        let request = match self.check_join(options) {
            Ok(request) => request,
            Err(error) => {
                error!("Handler for POST /swarm/join returned error: {error}");
                return drop(reply.send(Err(error)));
            }
        };

        // Nothing is written to disk until the node has a certificate.
        self.context.epoch += 1;
        let context = self.context.clone();
        let work = tokio::spawn(async move {
            let result = request.ask_managers().await;
            let _ = context.mailbox.send((context.epoch, LoopEvent::Entered(Box::new(result)))).await;
        });

        let until = self.context.now().plus(JOIN_TIMEOUT);
        self.joining = Some(Joining { reply: Some(reply), until, work: work.abort_handle() });
    }

    fn check_join(&self, options: JoinOptions) -> Result<JoinRequest, NodeError> {
        let token = JoinToken::parse(&options.token.0)
            .map_err(|error| NodeError::new(NodeErrorKind::InvalidArgument, error.to_string()))?;
        let managers = options.remote_addrs.iter().map(|addr| remote_addr(addr)).collect::<Result<Vec<_>, _>>()?;
        if managers.is_empty() {
            return Err(no_remote_addr());
        }

        let mut listen = listen_addr(&options.listen_addr, self.context.options.listen_addr)?;
        self.default_port(&mut listen, &options.listen_addr);
        let configured = self.context.options.advertise_addr.map(|ip| SocketAddr::new(ip, listen.port()));
        let advertise = advertise_addr(&options.advertise_addr, listen)?.or(configured);
        let data_path = data_path_addr(&options.data_path_addr)?;
        Ok(JoinRequest { options, root_digest: token.digest, managers, listen, advertise, data_path })
    }

    /// Completes or fails a join once the certificate request has been answered.
    pub(super) fn entered(&mut self, result: Result<Entered, NodeError>) {
        let Some(joining) = self.joining.take() else { return };
        let active = result.and_then(|entered| {
            info!("joined a swarm as node {} with role {}", entered.issued.node, role_text(entered.issued.role));
            activate_with(&self.context, |_| identity_of(entered))
        });

        match active {
            Ok(mut active) => {
                if let Some(reply) = joining.reply {
                    active.set_entering(reply, joining.until);
                }
                self.active = Some(Box::new(active));
            }
            Err(error) => {
                error!("cluster exited with error: {error}");
                if let Some(reply) = joining.reply {
                    let _ = reply.send(Err(error));
                }
            }
        }
    }

    /// Returns whether this node is in a swarm or is joining one.
    fn is_taken(&self) -> bool {
        self.joining.is_some() || self.active.is_some() || self.locked.is_some() || self.broken.is_some()
    }

    /// Sets the port of `listen` to the node's configured swarm port, unless the user specified a port.
    fn default_port(&self, listen: &mut SocketAddr, text: &str) {
        let port = self.context.options.port;
        if port != SWARM_PORT && !text.ends_with(&format!(":{SWARM_PORT}")) && listen.port() == SWARM_PORT {
            listen.set_port(port);
        }
    }
}

/// The addresses of a node.
pub(super) struct Addresses {
    pub listen: SocketAddr,
    pub advertise: SocketAddr,
    pub data_path: Option<IpAddr>,
}

/// Creates the swarm state directory, populates it with `make`, and starts the node. On failure, the directory is
/// removed.
fn activate_with(
    context: &Context,
    make: impl FnOnce(&Context) -> Result<Identity, NodeError>,
) -> Result<ActiveNode, NodeError> {
    let entered = write_state_and_start(context, make);
    if entered.is_err()
        && let Err(error) = remove_state(&context.dir)
    {
        warn!("failed to remove leftover swarm state: {error}");
    }
    entered
}

fn write_state_and_start(
    context: &Context,
    make: impl FnOnce(&Context) -> Result<Identity, NodeError>,
) -> Result<ActiveNode, NodeError> {
    remove_state(&context.dir).map_err(internal)?;
    create_private_dir(&context.dir).map_err(internal)?;
    let identity = make(context)?;

    // Write the identity last, because its presence is what makes the node a swarm member.
    identity.store(&context.dir).map_err(internal)?;
    ActiveNode::restore(context.clone(), identity).map_err(internal)
}

/// Writes the initial state of a new swarm and returns the identity of its first manager.
fn first_state(context: &Context, options: &InitOptions, addresses: Addresses) -> Result<Identity, NodeError> {
    let Addresses { listen, advertise, data_path } = addresses;
    let now = context.now();
    let cluster_id = random_id();
    let node_id = random_id();

    // Create the root CA and this node's certificate.
    let root = Root::create(now).map_err(internal)?;
    let node_key = NewKey::create().map_err(internal)?;
    let (request, public_key_digest) = read_request(&node_key.request).map_err(internal)?;
    let expiry = options.spec.node_cert_expiry;
    let role = NodeRole::Manager;
    let certificate =
        issue_node_certificate(&root, request, cluster_id, node_id, role, now, expiry).map_err(internal)?;

    // Create the store's first objects.
    let certified = NodeCertificate { role, not_after: now.plus(expiry), public_key_digest };
    let node = new_node(node_id, role, options.availability, certified);
    let cluster = new_cluster(cluster_id, options, &root)?;
    let unlock_key = cluster.unlock_key.as_ref().map(|lock| lock.key.clone());

    let local_peer = ManagerPeer { node_id, addr: advertise.to_string() };
    let mut identity =
        Identity::new(node_id, certificate, node_key.key, root.certificate, listen, advertise, vec![local_peer])
            .map_err(internal)?;
    // Raft IDs are random, and 0 isn't a valid one.
    let raft_id = seed().max(1);
    identity.raft_id = Some(raft_id);
    identity.data_path = data_path;
    identity.unlock_key = unlock_key;
    identity.raft.clone_from(&options.spec.raft);

    // Start the Raft log with those objects.
    let config = ManagerConfig { raft_id, node_id, raft: options.spec.raft.clone(), seed: seed() };
    let state = Manager::bootstrap_state(now, &config, advertise.to_string(), cluster, node).map_err(internal)?;
    RunningManager::write_first_state(context, &identity, &state).map_err(internal)?;
    Ok(identity)
}

/// Builds the identity of a newly admitted node.
fn identity_of(entered: Entered) -> Result<Identity, NodeError> {
    let Entered { issued, key, listen, advertise, address_was_detected, data_path, manager_addr } = entered;
    let mut managers = issued.managers;
    if managers.is_empty() {
        managers.push(ManagerPeer { node_id: random_id(), addr: manager_addr });
    }
    let mut identity = Identity::new(issued.node, issued.certificate, key, issued.root, listen, advertise, managers)
        .map_err(internal)?;
    identity.data_path = data_path;
    identity.address_was_detected = address_was_detected;
    Ok(identity)
}

impl JoinRequest {
    /// Asks each manager in turn for a certificate. Returns the last error if none issues one.
    async fn ask_managers(&self) -> Result<Entered, NodeError> {
        let mut last_error = no_remote_addr();
        for manager_addr in &self.managers {
            match self.obtain_certificate(manager_addr.clone()).await {
                Ok(entered) => return Ok(entered),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    async fn obtain_certificate(&self, manager_addr: String) -> Result<Entered, NodeError> {
        let Self { listen, advertise, data_path, .. } = *self;
        let address_was_detected = advertise.is_none();
        let advertise = match advertise {
            Some(addr) => addr,
            None => {
                let local =
                    dial_local_addr(&manager_addr).await.map_err(|error| super::forwarding::unreachable(&error))?;
                SocketAddr::new(local.ip(), listen.port())
            }
        };

        let new = NewKey::create().map_err(internal)?;
        let JoinOptions { token, availability, .. } = &self.options;
        let issued = certificate_by_token(&manager_addr, token, &self.root_digest, new.request, *availability).await?;
        Ok(Entered { issued, key: new.key, listen, advertise, address_was_detected, data_path, manager_addr })
    }
}

fn no_remote_addr() -> NodeError {
    NodeError::new(NodeErrorKind::InvalidArgument, "at least 1 RemoteAddr is required to join")
}

fn new_cluster(id: ClusterId, options: &InitOptions, root: &Root) -> Result<Cluster, NodeError> {
    let sha256 = root_digest(&root.certificate).map_err(internal)?;
    let digest = token_digest(sha256);
    let fresh = fresh_secrets()?;
    let join_tokens = JoinTokens {
        worker: format_token(&digest, &fresh.worker_token),
        manager: format_token(&digest, &fresh.manager_token),
    };

    let default_address_pool = match &options.default_addr_pool[..] {
        [] => vec!["10.0.0.0/8".to_owned()],
        pools => pools.to_vec(),
    };
    let lock = EncryptionKey { subsystem: "unlock".to_owned(), key: fresh.unlock_key, lamport_time: 1 };

    Ok(Cluster {
        spec: options.spec.clone(),
        root_ca: RootCa {
            key: root.key.clone(),
            certificate: root.certificate.clone(),
            digest: root.digest().map_err(internal)?,
            join_tokens,
            rotation: None,
        },
        network_keys: first_network_keys(random_bytes).ok_or_else(no_random)?,
        unlock_key: options.spec.auto_lock_managers.then_some(lock),
        default_address_pool,
        subnet_size: if options.subnet_size == 0 { 24 } else { options.subnet_size },
        data_path_port: if options.data_path_port == 0 { 4789 } else { options.data_path_port },
        ..Cluster::new(id)
    })
}

/// Fails if the port is in use, so that init stops before it creates any state.
fn check_port_free(addr: SocketAddr) -> Result<(), NodeError> {
    match std::net::TcpListener::bind(addr) {
        Ok(_) => Ok(()),
        Err(error) => Err(internal(messages::cannot_listen(addr, &error))),
    }
}
