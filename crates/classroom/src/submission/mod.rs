//! Turns what was handed in into each student's attempts, with an account of every file. A bad submission never affects
//! the others.

mod intake;
mod online_text;
mod owners;
mod parse;

pub use intake::{FileRecord, FileStatus, Intake, Origin, Upload, collect};
#[allow(deprecated)]
pub use parse::Parcel;
pub use parse::{
    Content, Entry, RawSubmission, Submission, claim_of, files_of, has_docker_command, is_sheet, stamp_of,
};
