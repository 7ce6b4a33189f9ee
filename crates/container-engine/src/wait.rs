//! Waits for a container to exit or be removed.

use container_runtime::{ContainerId, Error, Kind, Result, State, Status};

use super::Engine;

/// The condition to wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum WaitCondition {
    /// Wait until the container isn't running. This returns immediately if it is already stopped.
    #[default]
    NotRunning,
    /// Wait for the container's next exit, even if the container hasn't been started yet.
    NextExit,
    /// Wait until the container has been removed.
    Removed,
}

impl WaitCondition {
    /// Parses the `condition` query parameter.
    pub fn parse(text: &str) -> Result<Self> {
        match text {
            "" | "not-running" => Ok(Self::NotRunning),
            "next-exit" => Ok(Self::NextExit),
            "removed" => Ok(Self::Removed),
            other => Err(Error::new(Kind::InvalidArgument, format!("invalid condition: {other:?}"))),
        }
    }
}

/// A pending wait for a container. It sees every state change that happens after the call to [`Engine::begin_wait`].
pub struct Wait {
    engine: Engine,
    id: ContainerId,
    condition: WaitCondition,
    state: tokio::sync::watch::Receiver<State>,
    gone: tokio::sync::watch::Receiver<bool>,
    /// When the container had last exited as the wait began.
    previous_exit: Option<i64>,
}

impl Engine {
    /// Registers a wait for `condition`. Call `done` on the result to get the exit code.
    pub fn begin_wait(&self, id: &ContainerId, condition: WaitCondition) -> Result<Wait> {
        let entry = self.entry(id)?;
        let state = self.inner.runtime.watch(id)?;
        let previous_exit = state.borrow().finished_at;
        Ok(Wait { engine: self.clone(), id: id.clone(), condition, state, gone: entry.gone.subscribe(), previous_exit })
    }
}

impl Wait {
    /// Waits until the condition is met and returns the exit code.
    pub async fn done(self) -> i32 {
        let Self { engine, id, condition, mut state, mut gone, previous_exit } = self;
        let restarting = engine.entry(&id).is_ok_and(|entry| entry.is_restarting());
        let reached = |state: &State| {
            let has_new_exit = state.finished_at != previous_exit;
            // A container that is waiting to be restarted counts as running, until it exits again.
            let counts_as_running = state.status == Status::Running || restarting;
            match condition {
                WaitCondition::NotRunning => has_new_exit || !counts_as_running,
                WaitCondition::NextExit => has_new_exit && state.status == Status::Exited,
                WaitCondition::Removed => false,
            }
        };

        tokio::select! {
            // A forced removal kills the container, so both futures can be ready at once. Poll the state first, so that
            // the container's exit code is returned.
            biased;
            // This branch is disabled if the runtime has removed the container. The other one then ends the wait, once
            // the engine has finished its own cleanup.
            Ok(state) = state.wait_for(reached) => return state.exit_code,
            _ = gone.wait_for(|gone| *gone) => {}
        }
        state.borrow().exit_code
    }
}
