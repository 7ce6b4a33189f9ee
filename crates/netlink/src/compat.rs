//! Released names that have since been replaced. Each one forwards to its successor.

use crate::{Error, Request, Socket};

impl Socket {
    /// The former name of `execute`.
    #[deprecated(since = "0.2.0", note = "renamed to `execute`")]
    pub fn tell(&self, request: &Request) -> Result<(), Error> {
        self.execute(request)
    }

    /// The former name of `execute_each`.
    #[deprecated(since = "0.2.0", note = "renamed to `execute_each`")]
    pub fn tell_each(&self, requests: &[Request]) -> Result<Vec<Result<(), Error>>, Error> {
        self.execute_each(requests)
    }

    /// The former name of `execute_batch`.
    #[deprecated(since = "0.2.0", note = "renamed to `execute_batch`")]
    pub fn tell_all(&self, begin: &Request, requests: &[Request], end: &Request) -> Result<(), Error> {
        self.execute_batch(begin, requests, end)
    }
}
