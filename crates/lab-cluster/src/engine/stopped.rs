//! Handles stopped labs whose disks still exist: finds them, decides whether they can be resumed, and deletes them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::daemon::Daemon;
use super::resume_record::ResumeRecord;
use super::{ClusterSpec, EngineError, NodePlan};
use lab_sandbox::disks::DiskStore;
use lab_sandbox::{SandboxError, state};

/// Docker's default for `--cert-expiry`.
const CERTIFICATE_LIFETIME: Duration = Duration::from_hours(90 * 24);

/// Whether a cluster of this name has disks and isn't running, because it was halted or lost power.
pub fn halted(name: &str) -> Result<bool, EngineError> {
    Ok(DiskStore::open()?.is_stopped(name))
}

/// Returns whether the cluster with this name still has disks but ended without a clean stop, as after a power loss.
pub fn was_interrupted(name: &str) -> bool {
    let store = DiskStore::open().ok().filter(|store| store.is_stopped(name));
    store.is_some_and(|store| matches!(ResumeRecord::read(&store.dir_of(name)), Ok(Some(saved)) if saved.running))
}

/// Returns the engine that wrote this cluster's disks, if it has readable disks that record one.
pub fn engine_of_disks(name: &str) -> Option<String> {
    let dir = DiskStore::open().ok()?.dir_of(name);
    ResumeRecord::read(&dir).ok()??.engine
}

/// Returns the nodes of the stopped playground with this name, if there is one.
pub fn stopped_playground(name: &str) -> Option<Vec<NodePlan>> {
    let store = DiskStore::open().ok().filter(|store| !name.contains(['/', '.']) && store.is_stopped(name))?;
    ResumeRecord::read(&store.dir_of(name)).ok()??.playground
}

/// See [`DiskStore::cut_power`].
pub fn cut_power(name: &str) -> Result<bool, EngineError> {
    Ok(DiskStore::open()?.cut_power(name)?)
}

/// Fails if the cluster would take the name of disks that aren't its own. Only a lab may replace a lab's.
pub fn check_name(spec: &ClusterSpec) -> Result<(), EngineError> {
    let name = &spec.name;
    if DiskStore::open()?.running_dir(name).is_some() {
        return Err(state::already_running(name).into());
    }

    let is_own = match stopped_playground(name) {
        Some(_) => spec.playground && spec.resume,
        None => !spec.playground || !halted(name)?,
    };
    if is_own {
        return Ok(());
    }

    let dir = DiskStore::open()?.dir_of(name);
    ResumeRecord::read(&dir).map_err(|error| SandboxError::Refused(error.with_remedy("use another name")))?;
    Err(EngineError::Spec(format!(
        "a stopped cluster is named {name:?}: use another name, or delete it with `swarmlab disk rm {name}`"
    )))
}

/// Deletes the disks of a cluster that isn't running, if it has any.
pub fn discard(name: &str) -> Result<(), EngineError> {
    Ok(DiskStore::open()?.discard(name)?)
}

/// The disks that a cluster boots from. By default they are empty and are stored in the cluster's state directory.
#[derive(Default)]
pub struct BootDisks {
    /// The directory that holds the disks, or `None` if they are in the state directory.
    pub dir: Option<PathBuf>,
    /// The state to restore, if the cluster resumes.
    pub saved: Option<ResumeRecord>,
}

/// Finds a persistent cluster's disks if the cluster is resuming. Otherwise deletes its old disks.
pub fn prepare(spec: &ClusterSpec, daemon: &dyn Daemon) -> Result<BootDisks, EngineError> {
    let store = DiskStore::open()?;
    if let Some(why) = store.volatile() {
        eprintln!(
            "This lab's disks may be lost when you log out or reboot, because {why}. To keep them, set \
             SWARMLAB_STATE_DIR to a directory on a local disk."
        );
    }

    if !spec.resume {
        store.discard(&spec.name)?;
    }
    move_to_persistent(&store);
    let saved = if spec.resume { resumable(&store.dir_of(&spec.name), spec, daemon)? } else { None };
    Ok(BootDisks { dir: store.separate_dir_of(&spec.name), saved })
}

/// Reads a lab's resume record and checks that this cluster can boot from its disks. Nothing is changed.
fn resumable(dir: &Path, spec: &ClusterSpec, daemon: &dyn Daemon) -> Result<Option<ResumeRecord>, SandboxError> {
    let command = match spec.playground {
        true => "`swarmlab cluster up` for a new playground",
        false => "`swarmlab start`, which rebuilds the lab from your saved progress",
    };
    let rebuild = format!("move {} somewhere else and run {command}", dir.display());
    let saved = ResumeRecord::read(dir).map_err(|error| SandboxError::Refused(error.with_remedy(&rebuild)))?;
    let Some(saved) = saved else { return Ok(None) };

    check_engine(&saved, dir, daemon)?;

    for node in spec.nodes() {
        let disks = [state::DATA, state::HOME].map(|disk| state::node_dir(dir, &node.name).join(disk));
        if let Some(missing) = disks.iter().find(|disk| !disk.is_dir()) {
            let node = &node.name;
            let missing = missing.display();
            return Err(SandboxError::Refused(format!("{node}'s disk {missing} is missing. To continue, {rebuild}.")));
        }
    }

    warn_if_long_idle(dir, spec);
    Ok(Some(saved))
}

fn check_engine(saved: &ResumeRecord, dir: &Path, daemon: &dyn Daemon) -> Result<(), SandboxError> {
    // Release 0.1.0 didn't record the engine, and kept disks on every engine except `docker`.
    let is_compatible = saved.engine.as_ref().map_or(daemon.stores_disks_in(dir), |engine| engine == daemon.engine());
    if !is_compatible {
        let engine = saved.engine.as_deref().unwrap_or("embedded");
        return Err(SandboxError::Refused(format!(
            "this lab's disks were created with `--engine {engine}` and can't be used with `--engine {}`. \
             Run `swarmlab start --engine {engine}` to resume the lab, or `swarmlab stop --discard` to delete its disks",
            daemon.engine()
        )));
    }
    Ok(())
}

fn warn_if_long_idle(dir: &Path, spec: &ClusterSpec) {
    let last_saved = dir.join(state::KEPT).metadata().and_then(|file| file.modified());
    let idle_time = last_saved.ok().and_then(|time| time.elapsed().ok());
    if idle_time.is_some_and(|idle| idle > CERTIFICATE_LIFETIME) {
        let remedy = match spec.playground {
            true => "make them leave the swarm and join it again",
            false => "run `swarmlab goto`, which rebuilds the lab and keeps your points and files",
        };
        eprintln!(
            "This lab hasn't run for more than 90 days, so its nodes' certificates may have expired. If nodes stay Down, \
             {remedy}."
        );
    }
}

/// Moves the disks of stopped labs from the runtime directory to the persistent directory. A lab that can't be moved
/// stays usable where it is.
pub fn move_to_persistent(store: &DiskStore) {
    if let Err(error) = store.sweep() {
        tracing::warn!(%error, "couldn't delete the disks that earlier labs left behind");
    }

    // Skip a lab whose resume record is damaged or from a newer swarmlab. The problem is reported when the lab is
    // resumed.
    for name in store.unmoved().into_iter().filter(|name| ResumeRecord::read(&store.dir_of(name)).is_ok()) {
        let to = store.path().display();
        match store.move_lab(&name) {
            Ok(displaced) => {
                eprintln!("Moved the disks of {name} to {to}, where they survive logout and reboot.");
                if let Some(path) = displaced {
                    eprintln!(
                        "The destination already held the disks of another lab with the same name. Those disks are now in {}.",
                        path.display()
                    );
                }
            }
            Err(error) => eprintln!(
                "Couldn't move the disks of {name} to {to}: {error}\nThey may be lost when you log out or reboot. \
                 The next `swarmlab start` or `swarmlab stop` tries again."
            ),
        }
    }
}
