//! The live picture of the cluster, which `page/picture` renders.
//!
//! ```text
//! nodes --observe--> ClusterView --draw--> Picture --riddle--> the board's `picture`
//!                        +--trace--> `picture:request`
//! the lab's monitor --plot--> `picture:plots`
//! ```
//!
//! [`lab_learner::picture`] observes and draws. `follow` runs all this on one thread while pages are connected, as often as `schedule` allows. A lab's `picture.toml`
//! (`spec`) says what to show and what to withhold. The picture uses the same sockets and probes as the checks, so it leaves
//! nothing in a node's shell history or journal. For readers without a lab, `figures` takes the same picture during a recorded
//! run, and `svg` draws it.

mod figures;
mod follow;
mod plot;
mod schedule;
mod svg;
mod trace;

pub use figures::Figures;
pub use follow::{PLOTS, PictureThread};
pub use lab_learner::picture::spec::check;
