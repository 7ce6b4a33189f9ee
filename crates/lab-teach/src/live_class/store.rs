//! Saves an open class to disk, so that `class open` can resume it with the same code after a crash, a suspend or
//! Ctrl-C.
//!
//! The file contains the certificate's private key and students' names. It's therefore stored next to the teacher's own
//! progress files, not in the assignment folder, which gets shared.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::PathBuf;

use classroom::room::Room;
use classroom::room::code::{Code, digits};
use nix::fcntl::{Flock, FlockArg};
use serde::{Deserialize, Serialize};

use lab_learner::class::tls::Identity;
use lab_learner::progress_file::ProgressFile;
use lab_learner::progress_file::student::{MEMBERSHIP_SECS, now, random};
use lab_runner::error::CliError;
use versioned_file::{self, FileFormat};

const FORMAT: FileFormat = FileFormat { name: "the saved class", version: 1, max_bytes: 64 << 20 };
const FILE: &str = "class.json";

/// The persistent state of a class.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SavedClass {
    format_version: u32,
    /// The class server's TLS certificate and private key.
    pub identity: Identity,
    random: [u8; 8],
    /// The secret key in the URL of the teacher's page.
    pub page: String,
    /// The address that the server last listened on.
    pub listen: SocketAddr,
    /// When the class was last saved, in Unix seconds.
    pub at: i64,
    /// The students and their progress.
    pub room: Room,
}

impl SavedClass {
    /// Creates a class with a new certificate, a new class code and a new key for the teacher's web page.
    pub fn new(room: Room, listen: SocketAddr) -> Result<Self, CliError> {
        let identity = Identity::create().map_err(CliError::io("cannot create the class certificate"))?;
        let random_bytes = || random().map_err(CliError::io("cannot generate the class code"));
        let page = digits(u128::from(u64::from_be_bytes(random_bytes()?)), 12);
        Ok(Self { format_version: FORMAT.version, identity, random: random_bytes()?, page, listen, at: now(), room })
    }

    /// Returns the code that students use to join.
    pub fn code(&self) -> Result<Code, CliError> {
        let digest = self.identity.digest().map_err(CliError::io("cannot read the class certificate"))?;
        Ok(Code::new(digest, self.random))
    }
}

/// The storage for the open class. It holds a lock, so only one class can be open at a time.
pub struct ClassStore {
    path: PathBuf,
    _lock: Flock<File>,
}

impl ClassStore {
    /// Opens the store. Fails if another class is open.
    #[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's state directory")]
    pub fn open() -> Result<Self, CliError> {
        let folder = ProgressFile::class_dir()?;
        let io = CliError::io("cannot open the class state directory");
        fs::create_dir_all(&folder).map_err(&io)?;
        let file =
            File::options().create(true).truncate(false).write(true).open(folder.join("class.lock")).map_err(&io)?;
        let lock = Flock::lock(file, FlockArg::LockExclusiveNonblock);
        let busy = |_| CliError::usage("a class is already open in another terminal; press Ctrl-C there to close it");
        Ok(Self { path: folder.join(FILE), _lock: lock.map_err(busy)? })
    }

    /// Loads the most recent class, unless it has expired. Fails if the file is damaged or was written by a newer
    /// swarmlab. Returning `None` in that case would let the caller open a new class and overwrite the file.
    pub fn last(&self) -> Result<Option<SavedClass>, CliError> {
        let remedy =
            "rename the file and run `swarmlab class open` again. This opens a new class, so students have to rejoin";
        self.read().map_err(|error| CliError::explained(error.with_remedy(remedy), error))
    }

    fn read(&self) -> Result<Option<SavedClass>, versioned_file::FormatError> {
        let Some(saved) = FORMAT.read::<SavedClass>(&self.path)? else { return Ok(None) };
        saved.identity.server().map_err(|error| FORMAT.damaged(&self.path, error))?;
        Ok((now().saturating_sub(saved.at) < MEMBERSHIP_SECS).then_some(saved))
    }

    /// Saves a class in a file that only its owner can read.
    #[allow(clippy::disallowed_methods, reason = "writes only in swarmlab's state directory")]
    pub fn save(&self, saved: &SavedClass) -> Result<(), CliError> {
        versioned_file::write(&self.path, saved).map_err(CliError::io("cannot save the class"))
    }
}
