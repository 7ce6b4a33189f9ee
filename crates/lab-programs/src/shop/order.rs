//! The shop's teas, and an order for one of them.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The most packets in one order.
pub(super) const MAX_QUANTITY: u8 = 9;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Tea {
    Assam,
    Sencha,
    Oolong,
    Rooibos,
}

/// What the storefront says about a tea.
pub(super) struct Listing {
    /// The value in forms, in JSON and in the order book.
    pub key: &'static str,
    pub name: &'static str,
    pub taste: &'static str,
    pub cents: u32,
}

impl Tea {
    pub const ALL: [Self; 4] = [Self::Assam, Self::Sencha, Self::Oolong, Self::Rooibos];

    pub fn listing(self) -> Listing {
        let (key, name, taste, cents) = match self {
            Self::Assam => ("assam", "Assam", "Strong and malty. Good with milk.", 450),
            Self::Sencha => ("sencha", "Sencha", "Steamed green tea, fresh and grassy.", 620),
            Self::Oolong => ("oolong", "Oolong", "Lightly roasted, with a hint of honey.", 780),
            Self::Rooibos => ("rooibos", "Rooibos", "Mild and sweet, without caffeine.", 390),
        };
        Listing { key, name, taste, cents }
    }
}

/// A random number of 40 bits, written as ten hexadecimal digits. Sequential numbers wouldn't do: after a lost volume, new orders
/// would take the numbers of the missing ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(super) struct OrderId(u64);

#[derive(Debug, thiserror::Error)]
#[error("an order number has ten hexadecimal digits")]
pub(super) struct InvalidOrderId;

impl OrderId {
    const DIGITS: usize = 10;

    pub fn random() -> std::io::Result<Self> {
        crate::random_name()?[..Self::DIGITS].parse().map_err(std::io::Error::other)
    }
}

impl FromStr for OrderId {
    type Err = InvalidOrderId;

    fn from_str(text: &str) -> Result<Self, InvalidOrderId> {
        if text.len() != Self::DIGITS || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(InvalidOrderId);
        }
        u64::from_str_radix(text, 16).map(Self).map_err(|_| InvalidOrderId)
    }
}

impl TryFrom<String> for OrderId {
    type Error = InvalidOrderId;

    fn try_from(text: String) -> Result<Self, InvalidOrderId> {
        text.parse()
    }
}

impl fmt::Display for OrderId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:0width$X}", self.0, width = Self::DIGITS)
    }
}

impl From<OrderId> for String {
    fn from(id: OrderId) -> Self {
        id.to_string()
    }
}

/// What a customer asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Basket {
    pub tea: Tea,
    pub quantity: u8,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum BasketError {
    #[error("choose a tea: tea=assam, sencha, oolong or rooibos")]
    UnknownTea,
    #[error("the quantity must be from 1 to {MAX_QUANTITY}")]
    Quantity,
}

impl Basket {
    /// Parses a form such as `tea=assam&quantity=2`. The default quantity is 1.
    pub fn from_form(form: &[u8]) -> Result<Self, BasketError> {
        let key = super::parameter(form, "tea").unwrap_or_default();
        let tea = Tea::ALL.into_iter().find(|tea| tea.listing().key.eq_ignore_ascii_case(key.trim()));
        let tea = tea.ok_or(BasketError::UnknownTea)?;

        let quantity = super::parameter(form, "quantity").map_or(Some(1), |text| text.trim().parse().ok());
        let quantity = quantity.filter(|quantity| (1..=MAX_QUANTITY).contains(quantity));
        Ok(Self { tea, quantity: quantity.ok_or(BasketError::Quantity)? })
    }

    pub fn to_form(self) -> String {
        format!("tea={}&quantity={}", self.tea.listing().key, self.quantity)
    }
}

/// A confirmed order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Order {
    pub id: OrderId,
    pub tea: Tea,
    pub quantity: u8,
    /// When it was confirmed, in seconds since the Unix epoch.
    pub time: i64,
}

impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} x {}", self.id, self.quantity, self.tea.listing().name)
    }
}
