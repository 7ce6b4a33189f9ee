//! Access to the filesystem of a running or stopped container, for `docker cp`, `export`, `diff` and `commit`.
//!
//! All paths and all symlinks in the container are untrusted, so the kernel resolves them as if the container's root
//! directory were `/`. While files are being read or written, the container can exit but can't be started or removed.
//! The Docker API's headers and messages are implemented elsewhere.

mod changes;
mod copy;
mod pack;
mod paths;
mod tree;
mod writable_layer;

use std::io::{Read, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use nix::errno::Errno;
use nix::fcntl::OFlag;
use nix::sys::statvfs::{FsFlags, fstatvfs};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use crate::confined;
use crate::daemon::{ContainerMetadata, Entry, Runtime};
use crate::durable;
use crate::error::{Context, Error, Kind, Result};
use crate::id::ContainerId;
use crate::image::{ExtractOptions, Limits, Subject, unpack_files};
use crate::plan::{Paths, Plan, RunState};
use crate::privilege::Privilege;
use crate::rootfs::{self, Root};
pub use changes::{Change, ChangeKind};
pub use copy::{Copying, Source, SourcesError};
use pack::Packer;
pub use paths::PathStat;
use tree::Scope;

/// How long to wait for a client that has stopped reading an archive. Without this limit, the client could block the
/// container's next start indefinitely.
const STALL_TIMEOUT: Duration = Duration::from_secs(300);
/// How long to wait for an exiting container to release its filesystem.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);
const CHUNK_SIZE: usize = 64 << 10;

/// A streamed archive. It is complete only if none of the items is an error.
pub type Pieces = mpsc::Receiver<Result<Bytes>>;

/// Options for extracting an archive into a container.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Unpacking {
    /// Change the owner of all extracted files to the user that the container runs as.
    pub users: bool,
    /// Refuse to replace a file with a directory, or a directory with a file.
    pub same_kind: bool,
}

impl<K: ContainerMetadata> Runtime<K> {
    /// Returns the metadata of a path in a container. A final symlink is followed only if the path ends with a slash.
    pub async fn stat_path(&self, id: &ContainerId, path: &str) -> Result<PathStat> {
        let path = path.to_owned();
        self.with_files(id, Scope::Mounted, move |_, root| paths::stat(root, &path)).await
    }

    /// Archives a path in a container recursively. The top-level entry is named after the path's last component.
    pub async fn read_path(&self, id: &ContainerId, path: &str) -> Result<(PathStat, Pieces)> {
        let (send_stat, receive_stat) = oneshot::channel();
        let path = path.to_owned();
        let mut pieces = self.stream_archive(id, Scope::Mounted, move |root, packer| {
            let _ = send_stat.send(paths::stat(root, &path)?);
            paths::pack(root, &path, packer)
        });
        if let Ok(stat) = receive_stat.await {
            return Ok((stat, pieces));
        }

        // The job failed before it found the path, so its error is the first item of the stream.
        match pieces.recv().await {
            Some(Err(error)) => Err(error),
            _ => Err(Error::internal("the background job that reads the container's files stopped unexpectedly")),
        }
    }

    /// Extracts an archive into a directory in a container. As in Docker, files extracted before an error are kept.
    pub async fn write_path(
        &self,
        id: &ContainerId,
        path: &str,
        unpacking: Unpacking,
        archive: impl Read + Send + 'static,
    ) -> Result<()> {
        let path = path.to_owned();
        let privilege = self.inner.setup.privilege;
        self.with_files(id, Scope::Mounted, move |entry, root| {
            let user = entry.record().user.clone();
            extract_archive(root, &path, archive, unpacking, &user, privilege)
        })
        .await
    }

    /// Archives a container's root filesystem: the image plus the writable layer.
    pub fn export(&self, id: &ContainerId) -> Result<Pieces> {
        self.entry(id)?;
        Ok(self.stream_archive(id, Scope::Layers, paths::pack_root))
    }

    /// Streams an archive that `pack` fills in the background. An error becomes the last item of the stream.
    fn stream_archive(
        &self,
        id: &ContainerId,
        scope: Scope,
        pack: impl FnOnce(&Root, &mut Packer<Pipe>) -> Result<()> + Send + 'static,
    ) -> Pieces {
        let (sender, pieces) = mpsc::channel(4);
        let this = self.clone();
        let id = id.clone();

        tokio::spawn(async move {
            let mut packer = Packer::new(Pipe::new(sender.clone()));
            let done = this.with_files(&id, scope, move |_, root| {
                pack(root, &mut packer)?;
                packer.finish().map(drop)
            });
            if let Err(error) = done.await {
                let _ = sender.send(Err(error)).await;
            }
        });
        pieces
    }

    /// Lists the paths that differ between a container and its image.
    pub async fn changes(&self, id: &ContainerId) -> Result<Vec<Change>> {
        self.with_writable_layer(id, |_, changes| Ok(changes)).await
    }

    /// Calls `work` with a container's writable layer and its list of changes.
    async fn with_writable_layer<T: Send + 'static>(
        &self,
        id: &ContainerId,
        work: impl FnOnce(&Root, Vec<Change>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let this = self.clone();
        let entry = self.entry(id)?;
        blocking(move || {
            let _busy = entry.busy.blocking_lock();
            let plan = entry.record().plan(&this.inner.setup)?;

            let upper = entry.dir.join("upper");
            // The writable layer doesn't exist until the container is first started.
            std::fs::create_dir_all(&upper).context(|| format!("failed to create {}", upper.display()))?;
            let upper = Root::open(&upper)?;

            let changes = changes::compare(&upper, &tree::below(&plan)?)?;
            work(&upper, changes)
        })
        .await
    }

    /// Calls `work` with a container's filesystem on a blocking thread.
    async fn with_files<T: Send + 'static>(
        &self,
        id: &ContainerId,
        scope: Scope,
        work: impl FnOnce(&Entry<K>, &Root) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let this = self.clone();
        let entry = self.entry(id)?;
        blocking(move || {
            let _busy = entry.busy.blocking_lock();
            let root = this.open_files(&entry, scope)?;
            work(&entry, &root)
        })
        .await
    }

    /// Opens a container's filesystem. The caller must hold `entry.busy`, so that the container can't start meanwhile.
    fn open_files(&self, entry: &Arc<Entry<K>>, scope: Scope) -> Result<Root> {
        // Fail if the container was removed while the caller waited for the lock.
        // The record is unlocked first, because `list` locks the table and then each record.
        let id = entry.record().id.clone();
        self.entry(&id)?;
        let plan = entry.record().plan(&self.inner.setup)?;

        // A live shim already has the filesystem mounted, so open it through the shim.
        let has_shim = !*entry.shim_gone.borrow();
        if has_shim && let Some(root) = Self::open_through_shim(entry, &plan, scope)? {
            return Ok(root);
        }
        tree::open(&plan, &entry.dir, None, scope)
    }

    /// Opens the filesystem that the shim has mounted. Returns `None` if the shim exits first, or its PID is unknown.
    fn open_through_shim(entry: &Entry<K>, plan: &Plan, scope: Scope) -> Result<Option<Root>> {
        let Ok(Some(run)) = durable::read::<RunState>(&entry.dir.join(Paths::RUN)) else {
            Self::wait_for_shim_exit(entry);
            return Ok(None);
        };
        match tree::open(plan, &entry.dir, Some(run.shim.pid), scope) {
            Ok(root) => Ok(Some(root)),
            // The container may be in the middle of exiting. The error only counts if the shim stays.
            Err(_) if Self::wait_for_shim_exit(entry) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Blocks for up to [`EXIT_TIMEOUT`], and returns whether the shim has exited.
    fn wait_for_shim_exit(entry: &Entry<K>) -> bool {
        let mut gone = entry.shim_gone.subscribe();
        Handle::current().block_on(tokio::time::timeout(EXIT_TIMEOUT, gone.wait_for(|gone| *gone))).is_ok()
    }
}

/// Extracts an archive into the directory at `path`. `user` is the user that the container runs as.
fn extract_archive(
    root: &Root,
    path: &str,
    archive: impl Read,
    unpacking: Unpacking,
    user: &str,
    privilege: Privilege,
) -> Result<()> {
    let below = resolve_writable_dir(root, path)?;
    let owner = if unpacking.users && privilege.has_users() {
        let user = rootfs::resolve_user(root, user, &[], privilege)?;
        Some((user.uid, user.gid))
    } else {
        None
    };

    let options = ExtractOptions {
        below,
        owner,
        same_kind: unpacking.same_kind,
        subject: Subject::Archive,
        ..ExtractOptions::default()
    };
    let top = root
        .open_at(".", OFlag::O_RDONLY | OFlag::O_DIRECTORY)
        .context(|| "failed to open the container's root".into())?;
    let archive = crate::image::decompress(archive)?;
    unpack_files(archive, top, options, privilege, &Limits::default()).map(drop)
}

/// Resolves the symlinks in `path`, and checks that it's a directory that files can be copied into.
fn resolve_writable_dir(root: &Root, path: &str) -> Result<String> {
    let resolved = paths::follow(root, path)?;
    let folder = match root.open_at(&resolved, OFlag::O_RDONLY | OFlag::O_DIRECTORY) {
        Ok(folder) => folder,
        Err(Errno::ENOTDIR) => return Err(Error::invalid("extraction point is not a directory")),
        Err(error) => return Err(paths::missing(path, error)),
    };

    if !confined::has_data(&folder) {
        return Err(Error::invalid(format!("cannot write to {path}: it is on a kernel pseudo-filesystem")));
    }
    if fstatvfs(&folder).is_ok_and(|stat| stat.flags().contains(FsFlags::ST_RDONLY)) {
        let what = if paths::same_mount(root, &folder) { "container rootfs" } else { "mounted volume" };
        return Err(Error::new(Kind::Forbidden, format!("{what} is marked read-only")));
    }
    Ok(resolved)
}

async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Error::internal(format!("failed to access a container's files: {error}")))?
}

/// A writer that sends its data to a channel in chunks. Writes fail if the receiver stalls or is dropped.
struct Pipe {
    sender: mpsc::Sender<Result<Bytes>>,
    piece: Vec<u8>,
}

impl Pipe {
    fn new(sender: mpsc::Sender<Result<Bytes>>) -> Self {
        Pipe { sender, piece: Vec::new() }
    }

    fn send(&mut self) -> std::io::Result<()> {
        if self.piece.is_empty() {
            return Ok(());
        }
        let piece = Bytes::from(std::mem::take(&mut self.piece));
        // This always runs on a blocking thread, so `block_on` is allowed.
        let sent = Handle::current().block_on(self.sender.send_timeout(Ok(piece), STALL_TIMEOUT));
        sent.map_err(|_| std::io::Error::new(std::io::ErrorKind::BrokenPipe, "the client stopped reading the archive"))
    }
}

impl Write for Pipe {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.piece.extend_from_slice(bytes);
        if self.piece.len() >= CHUNK_SIZE {
            self.send()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.send()
    }
}
