//! The I/O for the sans-I/O agent: its connection to a manager ([`Link`]), its containers ([`Lanes`]), and the tasks
//! that it persists across restarts ([`TaskFiles`]).

mod lanes;
mod link;
mod pacer;
mod task_files;

pub use lanes::Lanes;
pub use link::{Link, LinkEvent};
pub use task_files::TaskFiles;
