//! A seat's disk: an ext4 file system in a sparse file, which is both limited and lasting.
//!
//! The file is locked for as long as a loop device has it, so two seats never mount one disk. A twentieth of it is reserved for the
//! machine's root user, so the workbench can still save progress when a lab has filled the rest.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use nix::errno::Errno;
use nix::libc;
use nix::mount::{MsFlags, mount};
use nix::sys::stat::{Mode, SFlag, makedev, mknod};
use nix::unistd::{Whence, lseek};

use crate::{SandboxError, io_error, state};

/// The size of a disk in bytes. Only what is used takes room.
pub const BYTES: u64 = 4 << 30;
/// The file's name in the seat's directory.
const FILE: &str = "disk.ext4";
/// How long an earlier run of the seat may take to shut down.
const LOCK_TIMEOUT: Duration = Duration::from_secs(60);

const LOOP_CONTROL: &str = "/dev/loop-control";
const LOOP_MAJOR: u64 = 7;
// From loop(4).
const LOOP_SET_FD: u32 = 0x4c00;
const LOOP_SET_STATUS64: u32 = 0x4c04;
const LOOP_SET_DIRECT_IO: u32 = 0x4c08;
const LOOP_CTL_GET_FREE: u32 = 0x4c82;
const LO_FLAGS_AUTOCLEAR: u32 = 4;

/// The kernel's `loop_info64`, of which only the flags are set.
#[repr(C)]
struct LoopInfo {
    places: [u64; 5],
    numbers: [u32; 3],
    flags: u32,
    names: [u64; 22],
}

/// Returns what this machine lacks for seats' disks, with the remedy, or `None` if it lacks nothing.
pub fn lacks() -> Option<&'static str> {
    if mke2fs().is_none() {
        return Some("each student gets a disk, which needs `mke2fs`; install e2fsprogs");
    }
    let remedy =
        "each student gets a disk, which needs loop devices; run `modprobe loop`, or give the container --privileged";
    File::open(LOOP_CONTROL).is_err().then_some(remedy)
}

fn mke2fs() -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain(["/usr/sbin", "/sbin"].map(PathBuf::from));
    folders.map(|folder| folder.join("mke2fs")).find(|program| program.is_file())
}

/// Opens and locks the disk in a seat's directory, and creates it on first use.
pub(crate) fn open(dir: &Path) -> Result<File, SandboxError> {
    let path = dir.join(FILE);
    if !path.exists() {
        create(&path).map_err(io_error(format!("create {}", path.display())))?;
    }

    let file = File::options().read(true).write(true).open(&path);
    let file = file.map_err(io_error(format!("open {}", path.display())))?;
    let in_use = || SandboxError::Refused(format!("{} is in use by another swarmlab", path.display()));
    state::lock_within(file, LOCK_TIMEOUT)?.ok_or_else(in_use)
}

#[allow(clippy::disallowed_methods, reason = "another program writes the file")]
fn create(path: &Path) -> io::Result<()> {
    let unfinished = path.with_extension("new");
    File::options().write(true).create(true).truncate(true).mode(0o600).open(&unfinished)?.set_len(BYTES)?;

    let mut command = Command::new(mke2fs().ok_or(io::ErrorKind::NotFound)?);
    command.args(["-q", "-F", "-t", "ext4", "-b", "4096", "-m", "5"]);
    let made = command.args(["-E", "lazy_itable_init=1,lazy_journal_init=1"]).arg(&unfinished).output()?;
    if !made.status.success() {
        return Err(io::Error::other(String::from_utf8_lossy(&made.stderr).trim().to_owned()));
    }
    fs::rename(unfinished, path)
}

/// Mounts a disk. Its loop device is released with the last mount.
pub(crate) fn mount_at(disk: &File, target: &Path) -> Result<(), SandboxError> {
    let (path, _device) = attach(disk).map_err(io_error("attach the seat's disk to a loop device"))?;
    // Deleted files give their room back to the host, and the unused inode tables are holes already.
    mount(Some(&path), target, Some("ext4"), MsFlags::MS_NOATIME, Some("discard,noinit_itable"))
        .map_err(io_error("mount the seat's disk"))
}

fn attach(disk: &File) -> io::Result<(PathBuf, File)> {
    let control = File::open(LOOP_CONTROL)?;
    loop {
        let number = ioctl(&control, LOOP_CTL_GET_FREE, 0)?;
        let path = PathBuf::from(format!("/dev/loop{number}"));
        // A container has only the devices that existed when it started.
        if !path.exists() {
            let _ = mknod(&path, SFlag::S_IFBLK, Mode::S_IRWXU, makedev(LOOP_MAJOR, number.unsigned_abs().into()));
        }

        let device = File::options().read(true).write(true).open(&path)?;
        match ioctl(&device, LOOP_SET_FD, disk.as_raw_fd().unsigned_abs() as usize) {
            // Another seat was quicker.
            Err(Errno::EBUSY) => continue,
            attached => attached?,
        };

        let info = LoopInfo { places: [0; 5], numbers: [0; 3], flags: LO_FLAGS_AUTOCLEAR, names: [0; 22] };
        ioctl(&device, LOOP_SET_STATUS64, (&raw const info).expose_provenance())?;
        // Where the host's file system doesn't support this, the files are merely cached twice.
        let _ = ioctl(&device, LOOP_SET_DIRECT_IO, 1);
        return Ok((path, device));
    }
}

fn ioctl(file: &File, request: u32, argument: usize) -> nix::Result<i32> {
    // SAFETY: Each request that is used takes a number, or a pointer to a `LoopInfo` that outlives the call.
    Errno::result(unsafe { libc::ioctl(file.as_raw_fd(), request as _, argument) })
}

/// Copies the disk of a seat that isn't running into another directory. The copy is sparse too.
pub fn copy(from: &Path, to: &Path) -> Result<(), SandboxError> {
    let path = from.join(FILE);
    let source = File::open(&path).map_err(io_error(format!("open {}", path.display())))?;
    if source.try_lock().is_err() {
        return Err(SandboxError::Refused("the student's seat is still running; wait until their exam is over".into()));
    }

    let copy = File::options().write(true).create_new(true).mode(0o600).open(to.join(FILE));
    copy.and_then(|copy| copy_data(&source, &copy)).map_err(io_error(format!("copy {}", path.display())))
}

fn copy_data(mut source: &File, mut copy: &File) -> io::Result<()> {
    copy.set_len(source.metadata()?.len())?;
    let mut end = 0;
    loop {
        let start = match lseek(source, end, Whence::SeekData) {
            Err(Errno::ENXIO) => return Ok(()),
            found => found?,
        };
        end = lseek(source, start, Whence::SeekHole)?;

        source.seek(SeekFrom::Start(start.unsigned_abs()))?;
        copy.seek(SeekFrom::Start(start.unsigned_abs()))?;
        io::copy(&mut source.take(end.abs_diff(start)), &mut copy)?;
    }
}
