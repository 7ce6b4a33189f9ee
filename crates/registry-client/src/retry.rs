//! Decides whether to repeat a request that a busy or rate-limiting server has refused, and when.

use std::time::{Duration, SystemTime};

use http::header::RETRY_AFTER;
use http::{HeaderMap, StatusCode};

/// The maximum number of retries per request. Docker also makes five attempts at a layer.
const MAX_RETRIES: u32 = 4;
/// The delay before the first retry, unless the server names one. It doubles with each retry.
const FIRST_DELAY: Duration = Duration::from_millis(250);
/// The maximum total delay per request. Docker Hub's pull limit resets after hours, so it is reported immediately.
const MAX_TOTAL_DELAY: Duration = Duration::from_secs(60);

/// The retries of one request so far.
#[derive(Default)]
pub(crate) struct Retries {
    count: u32,
    waited: Duration,
}

impl Retries {
    /// Returns how long to wait before repeating the request, or `None` if this response is final.
    pub fn after(&mut self, status: StatusCode, headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
        if !matches!(status.as_u16(), 408 | 429 | 500 | 502 | 503 | 504) || self.count == MAX_RETRIES {
            return None;
        }
        let delay = retry_after(headers, now).unwrap_or(FIRST_DELAY * (1 << self.count));
        self.waited = self.waited.checked_add(delay).filter(|total| *total <= MAX_TOTAL_DELAY)?;
        self.count += 1;
        Some(delay)
    }
}

/// Parses `Retry-After`, which is a number of seconds or a date.
pub(crate) fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(text).ok()?;
    Some(date.duration_since(now).unwrap_or_default())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// Returns the delays, in milliseconds, if the server always gives the same response.
    fn delays(status: u16, retry_after: Option<&str>) -> Vec<u128> {
        let headers = retry_after.map(|value| (RETRY_AFTER, value.parse().unwrap())).into_iter().collect();
        let now = httpdate::parse_http_date("Thu, 01 Jan 2026 12:00:00 GMT").unwrap();
        let mut retries = Retries::default();
        let next = || retries.after(StatusCode::from_u16(status).unwrap(), &headers, now);
        std::iter::from_fn(next).map(|delay| delay.as_millis()).collect()
    }

    #[test]
    fn retries_back_off_and_obey_the_server_within_a_minute() {
        assert_eq!(delays(503, None), [250, 500, 1000, 2000]);
        assert_eq!(delays(429, Some("soon")), [250, 500, 1000, 2000]);
        assert_eq!(delays(429, Some("25")), [25_000, 25_000]);
        assert_eq!(delays(429, Some("Thu, 01 Jan 2026 12:00:40 GMT")), [40_000]);
        assert_eq!(delays(429, Some("Wed, 31 Dec 2025 12:00:00 GMT")), [0, 0, 0, 0]);
        for (status, retry_after) in [(429, "21600"), (503, "18446744073709551615"), (404, "1"), (501, "1"), (200, "1")]
        {
            assert!(delays(status, Some(retry_after)).is_empty(), "{status}, {retry_after}");
        }
    }
}
