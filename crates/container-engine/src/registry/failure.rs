//! Why a pull failed, and a short memory of failures.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use container_runtime::{Error, Kind};
use image_reference::ImageReference;
use registry_client::Login;

use super::failed;

/// How long a failure is remembered. A swarm replaces each rejected task within seconds, and registries limit requests.
const FAILURE_LIFETIME: Duration = Duration::from_secs(10);
/// The maximum number of failures that are remembered.
const MAX_FAILURES: usize = 64;

/// Why a registry didn't provide an image.
#[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
pub struct Failure {
    /// The error to report.
    pub error: Error,
    /// Whether there was no answer about the image, because the registry is unreachable, overloaded or off limits.
    pub is_unavailable: bool,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { error, is_unavailable: false }
    }
}

impl Failure {
    /// Converts a registry error, using Docker's messages for missing or inaccessible images.
    pub fn of(error: registry_client::Error, image: &ImageReference) -> Self {
        use registry_client::Error::{Failed, Refused};
        let is_unavailable = matches!(error, Failed { .. } | Refused { status: 429 | 500.., .. });
        let code = if let Refused { code, .. } = &error { code.as_str() } else { "" };
        let message = match code {
            "MANIFEST_UNKNOWN" => format!("manifest for {} not found", image.familiar()),
            "NAME_UNKNOWN" => format!("repository {} not found", image.familiar_name()),
            "DENIED" => format!(
                "pull access denied for {}, repository does not exist or may require 'docker login'",
                image.familiar_name()
            ),
            _ => return Self { error: failed(error), is_unavailable },
        };
        Error::new(Kind::NotFound, format!("{message}: {error}")).into()
    }
}

/// A [`Failure`] with its cause.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct PullError {
    /// The failure to report.
    pub failure: Failure,
    /// The cause, which decides what advice to give.
    pub cause: Cause,
}

/// The causes of a failed pull that have different remedies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// The registry rejected the credentials.
    Credentials,
    /// The registry's rate limit was reached.
    RateLimit,
    /// The registry refused for another reason, or sent something unusable.
    Registry,
    /// The image couldn't be written to disk.
    Storage,
    /// Anything else, such as the network or the settings.
    Other,
}

impl PullError {
    /// Attributes an error to a cause.
    pub fn new(cause: Cause, error: Error) -> Self {
        Self { failure: error.into(), cause }
    }

    /// Converts a registry error, as [`Failure::of`] does.
    pub fn of(error: registry_client::Error, image: &ImageReference) -> Self {
        use registry_client::Error::{Damaged, Failed, Here, NoLogin, Refused};

        let cause = match &error {
            Refused { code, .. } if code == "UNAUTHORIZED" => Cause::Credentials,
            Refused { status: 429, .. } => Cause::RateLimit,
            Refused { .. } | NoLogin { .. } | Damaged(_) => Cause::Registry,
            Here(_) => Cause::Storage,
            Failed { .. } => Cause::Other,
        };
        Self { failure: Failure::of(error, image), cause }
    }
}

impl From<Failure> for PullError {
    fn from(failure: Failure) -> Self {
        Self { failure, cause: Cause::Other }
    }
}

impl From<Error> for PullError {
    fn from(error: Error) -> Self {
        Self::new(Cause::Other, error)
    }
}

impl From<PullError> for Failure {
    fn from(error: PullError) -> Self {
        error.failure
    }
}

/// The failures of the last ten seconds, by image and credentials.
#[derive(Default)]
pub struct RecentFailures(Mutex<VecDeque<Remembered>>);

struct Remembered {
    image: ImageReference,
    login: Option<Login>,
    at: Instant,
    error: PullError,
}

impl RecentFailures {
    /// Checks whether the registry should be asked for this image.
    ///
    /// # Errors
    /// Repeats the error of a recent attempt with the same credentials.
    pub fn check(&self, image: &ImageReference, login: Option<&Login>, now: Instant) -> Result<(), PullError> {
        let mut failures = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        failures.retain(|failure| now.duration_since(failure.at) < FAILURE_LIFETIME);

        let same = failures.iter().find(|failure| failure.image == *image && failure.login.as_ref() == login);
        same.map_or(Ok(()), |failure| Err(failure.error.clone()))
    }

    /// Remembers a failure.
    pub fn record(&self, image: &ImageReference, login: Option<&Login>, error: &PullError, now: Instant) {
        let mut failures = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        failures.truncate(MAX_FAILURES - 1);
        failures.push_front(Remembered { image: image.clone(), login: login.cloned(), at: now, error: error.clone() });
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_repeated_briefly_for_the_same_image_and_credentials() {
        let typo = ImageReference::tagged("ngnix").unwrap();
        let now = Instant::now();
        let recent = RecentFailures::default();
        recent.record(&typo, None, &Error::new(Kind::NotFound, "denied").into(), now);

        assert_eq!(recent.check(&typo, None, now + FAILURE_LIFETIME / 2).unwrap_err().failure.error.message, "denied");
        assert!(recent.check(&typo, Some(&Login::default()), now).is_ok());
        assert!(recent.check(&ImageReference::tagged("nginx").unwrap(), None, now).is_ok());
        assert!(recent.check(&typo, None, now + FAILURE_LIFETIME).is_ok());
    }
}
