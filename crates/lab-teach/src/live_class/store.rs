//! An open class on disk: after a crash, a closed lid or a Ctrl-C too many, `class open` goes on with the same code, and no student
//! has to do anything. It lies with the teacher's own progress rather than in an assignment's folder, which is handed around: it
//! holds the certificate's key and students' names.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::PathBuf;

use classroom::room::Room;
use classroom::room::code::{Code, digits};
use nix::fcntl::{Flock, FlockArg};
use serde::{Deserialize, Serialize};

use lab_learner::class::tls::Identity;
use lab_learner::session::Session;
use lab_learner::session::student::{LASTS, now, random};
use lab_runner::error::Failure;
use versioned_file::{self, FileFormat};

const FORMAT: FileFormat = FileFormat { name: "the saved class", version: 1, max_bytes: 64 << 20 };
const FILE: &str = "class.json";

/// A class as it is kept.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Kept {
    format_version: u32,
    /// Its certificate and key.
    pub identity: Identity,
    random: [u8; 8],
    /// The key of the teacher's page.
    pub page: String,
    /// Where it listened.
    pub listen: SocketAddr,
    /// When it was kept last.
    pub at: i64,
    /// Who is in it.
    pub room: Room,
}

impl Kept {
    /// A new class.
    pub fn new(room: Room, listen: SocketAddr) -> Result<Self, Failure> {
        let identity = Identity::create().map_err(Failure::io("make the class's certificate"))?;
        let random_bytes = || random().map_err(Failure::io("draw the class's code"));
        let page = digits(u128::from(u64::from_be_bytes(random_bytes()?)), 12);
        Ok(Self { format_version: FORMAT.version, identity, random: random_bytes()?, page, listen, at: now(), room })
    }

    /// The code that students type.
    pub fn code(&self) -> Result<Code, Failure> {
        let digest = self.identity.digest().map_err(Failure::io("read the class's certificate"))?;
        Ok(Code::new(digest, self.random))
    }
}

/// Where classes are kept; one is open at a time.
pub struct Keeper {
    path: PathBuf,
    _alone: Flock<File>,
}

impl Keeper {
    /// Makes sure that no other class is open.
    pub fn open() -> Result<Self, Failure> {
        let folder = Session::class_dir()?;
        let io = Failure::io("the folder for open classes");
        fs::create_dir_all(&folder).map_err(&io)?;
        let file =
            File::options().create(true).truncate(false).write(true).open(folder.join("class.lock")).map_err(&io)?;
        let alone = Flock::lock(file, FlockArg::LockExclusiveNonblock);
        let busy = |_| Failure::usage("a class is open already, in another terminal; Ctrl-C there closes it");
        Ok(Self { path: folder.join(FILE), _alone: alone.map_err(busy)? })
    }

    /// The class that was open last, unless it is over. A damaged or newer file is an error, because opening a new class would
    /// overwrite it.
    pub fn last(&self) -> Result<Option<Kept>, Failure> {
        let remedy = "move it away; `swarmlab class open` then opens a new class, which students have to join again";
        let read = || {
            let Some(kept) = FORMAT.read::<Kept>(&self.path)? else { return Ok(None) };
            kept.identity.server().map_err(|error| FORMAT.damaged(&self.path, error))?;
            Ok((now().saturating_sub(kept.at) < LASTS).then_some(kept))
        };
        read().map_err(|error: versioned_file::FormatError| Failure::usage(error.with_remedy(remedy)))
    }

    /// Keeps a class, for its owner's eyes only.
    pub fn keep(&self, kept: &Kept) -> Result<(), Failure> {
        versioned_file::write(&self.path, kept).map_err(Failure::io("keep the class"))
    }
}
