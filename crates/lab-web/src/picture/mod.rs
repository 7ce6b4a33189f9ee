//! The live picture of the cluster, which `page/picture` renders.
//!
//! ```text
//! nodes --observe--> Observation --draw--> Picture --riddle--> the board's `picture`
//!                        +--trace--> `picture:request`
//! the lab's monitor --plot--> `picture:plots`
//! ```
//!
//! `follow` runs all this on one thread while pages are connected, as often as `schedule` allows. A lab's `picture.toml`
//! (`spec`) says what to show and what to withhold. The picture uses the same sockets and probes as the checks, so it leaves
//! nothing in a node's shell history or journal. For readers without a lab, `figures` takes the same picture during a recorded
//! run, and `svg` draws it.

mod docker;
mod draw;
mod figures;
mod follow;
mod job;
mod model;
mod observe;
mod plot;
mod riddle;
mod schedule;
mod spec;
mod svg;
mod trace;

pub use figures::Figures;
pub use follow::{PLOTS, PictureThread};
pub use spec::check;
