//! Fixed-point scores in hundredths, so that results don't depend on the machine or the order of addition.

use core::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A score with two decimal places.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Points(u32);

impl Points {
    /// Zero points.
    pub const NONE: Self = Self(0);

    /// Creates a score from hundredths of a point.
    pub fn hundredths(count: u32) -> Self {
        Self(count)
    }

    /// Returns the score in hundredths of a point.
    pub fn in_hundredths(self) -> u32 {
        self.0
    }

    /// Converts a number such as `2.5`. Returns `None` if it's negative, too large or has more than two decimal places.
    pub fn from_number(number: f64) -> Option<Self> {
        let hundredths = (number * 100.0).round();
        let exact = (number * 100.0 - hundredths).abs() < 1e-6;
        (exact && (0.0..=10_000_000.0).contains(&hundredths)).then_some(Self(hundredths as u32))
    }

    /// Multiplies by `part / whole`, rounding half up to the nearest hundredth.
    pub fn share(self, part: u64, whole: u64) -> Self {
        let points = u128::from(self.0);
        let part = u128::from(part.min(whole));
        let whole = u128::from(whole.max(1));
        Self(u32::try_from((points * part * 2 + whole) / (whole * 2)).unwrap_or(u32::MAX))
    }

    /// Deducts a penalty of `percent` percent.
    pub fn less_percent(self, percent: u32) -> Self {
        self.share(u64::from(100 - percent.min(100)), 100)
    }

    /// Subtracts `other`, saturating at zero.
    pub fn less(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }

    /// Returns the median of scores that are in ascending order, or `None` if there are none.
    pub fn median(sorted: &[Self]) -> Option<Self> {
        let upper = *sorted.get(sorted.len() / 2)?;
        let lower = *sorted.get((sorted.len() - 1) / 2)?;
        Some([lower, upper].into_iter().sum::<Self>().share(1, 2))
    }

    fn number(self) -> f64 {
        f64::from(self.0) / 100.0
    }
}

/// A score during a calculation, in trillionths of a hundredth, so that only the result is rounded.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Unrounded(u128);

impl Unrounded {
    const HUNDREDTH: u128 = 1_000_000_000_000;

    /// Multiplies by `part / whole`. Rounding up here keeps an exact half from being rounded down in the end.
    pub fn share(self, part: u64, whole: u64) -> Self {
        Self(self.0.saturating_mul(part.into()).div_ceil(whole.max(1).into()))
    }

    pub fn less_percent(self, percent: u32) -> Self {
        self.share(u64::from(100 - percent.min(100)), 100)
    }

    pub fn round(self) -> Points {
        Points(u32::try_from(self.0.saturating_add(Self::HUNDREDTH / 2) / Self::HUNDREDTH).unwrap_or(u32::MAX))
    }

    /// Returns this score if `points` is its rounded form, and `points` if they have replaced it.
    pub fn unless_replaced_by(self, points: Points) -> Self {
        if self.round() == points { self } else { points.into() }
    }
}

impl From<Points> for Unrounded {
    fn from(points: Points) -> Self {
        Self(u128::from(points.0) * Self::HUNDREDTH)
    }
}

impl core::iter::Sum for Unrounded {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        Self(all.map(|score| score.0).sum())
    }
}

impl core::iter::Sum for Points {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        Self(all.fold(0, |sum, points| sum.saturating_add(points.0)))
    }
}

impl fmt::Display for Points {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.number().fmt(f)
    }
}

impl Serialize for Points {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if self.0.is_multiple_of(100) { to.serialize_u32(self.0 / 100) } else { to.serialize_f64(self.number()) }
    }
}

impl<'de> Deserialize<'de> for Points {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Self::from_number(f64::deserialize(from)?).ok_or_else(|| serde::de::Error::custom("invalid number of points"))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn shares_are_rounded_to_the_nearest_hundredth() {
        let points = Points::from_number(2.0).unwrap();
        assert_eq!(points.share(1, 3).to_string(), "0.67");
        assert_eq!(points.share(3, 3), points);
        assert_eq!(Points::hundredths(5).share(1, 2).to_string(), "0.03");
        assert_eq!(points.less_percent(10).to_string(), "1.8");
        assert_eq!(points.share(0, 0), Points::NONE);
    }

    #[test]
    fn points_are_numbers_in_json() {
        let points = [Points::hundredths(200), Points::hundredths(250)];
        let json = serde_json::to_string(&points).unwrap();
        assert_eq!(json, "[2,2.5]");
        assert_eq!(serde_json::from_str::<[Points; 2]>(&json).unwrap(), points);
        assert_eq!((Points::from_number(0.001), Points::from_number(-1.0)), (None, None));
    }
}
