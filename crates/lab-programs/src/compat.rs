//! Released methods that only adapt the current ones, by turning their errors into strings.

use std::net::TcpListener;

use crate::console::Console;
use crate::docker::Docker;

impl Console {
    /// Serves the console forever. Fails if `managers` is empty or the listener has no address.
    pub fn serve(self, listener: &TcpListener) -> Result<(), String> {
        self.run(listener).map_err(|error| error.to_string())
    }
}

impl Docker {
    /// Creates a client for an address in `DOCKER_HOST` format.
    pub fn at(host: &str) -> Result<Self, String> {
        Self::from_host(host).map_err(|error| error.to_string())
    }
}
