//! CIDR address ranges for access rules.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A range of IPv4 or IPv6 addresses: `10.0.0.0/8`, `fd00::/8`, or one address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IpRange {
    network: IpAddr,
    bits: u8,
}

/// The error for an invalid address range.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{text:?} is not a valid address range: {why}; write 10.0.0.0/8, fd00::/8 or a single address"
)]
pub struct IpRangeError {
    text: String,
    why: &'static str,
}

/// Converts an IPv4-mapped IPv6 address to IPv4. Dual-stack listeners report IPv4 peers in that form.
fn unmapped(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(v6) => v6.to_ipv4_mapped().map_or(address, IpAddr::V4),
        IpAddr::V4(_) => address,
    }
}

/// Clears all but the first `prefix_len` bits.
fn masked(address: IpAddr, prefix_len: u8) -> IpAddr {
    match address {
        IpAddr::V4(v4) => {
            let mask = u32::MAX
                .checked_shl(u32::from(32 - prefix_len))
                .unwrap_or(0);
            Ipv4Addr::from_bits(v4.to_bits() & mask).into()
        }
        IpAddr::V6(v6) => {
            let mask = u128::MAX
                .checked_shl(u32::from(128 - prefix_len))
                .unwrap_or(0);
            Ipv6Addr::from_bits(v6.to_bits() & mask).into()
        }
    }
}

impl IpRange {
    /// Whether the two ranges share an address.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.contains(other.network) || other.contains(self.network)
    }

    /// Whether the range contains `address`. IPv4-mapped IPv6 addresses are treated as IPv4.
    pub fn contains(&self, address: IpAddr) -> bool {
        let address = unmapped(address);
        address.is_ipv4() == self.network.is_ipv4() && masked(address, self.bits) == self.network
    }
}

impl FromStr for IpRange {
    type Err = IpRangeError;

    fn from_str(text: &str) -> Result<Self, IpRangeError> {
        let bad = |why| IpRangeError {
            text: text.chars().take(80).collect(),
            why,
        };
        let (address, bits) = match text.split_once('/') {
            Some((address, bits)) => (address, Some(bits)),
            None => (text, None),
        };
        let network: IpAddr = address.parse().map_err(|_| bad("invalid IP address"))?;
        if unmapped(network) != network {
            return Err(bad("it is an IPv4 address written as IPv6"));
        }
        let max_len = if network.is_ipv4() { 32 } else { 128 };
        let bits = match bits {
            None => max_len,
            // Reject signs and leading zeros, so that each prefix length has one spelling.
            Some(text) => text
                .parse()
                .ok()
                .filter(|bits: &u8| *bits <= max_len && bits.to_string() == text)
                .ok_or_else(|| bad("invalid prefix length after the /"))?,
        };
        if masked(network, bits) != network {
            return Err(bad("the address has bits set beyond the prefix length"));
        }
        Ok(Self { network, bits })
    }
}

impl fmt::Display for IpRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.network, self.bits)
    }
}

impl Serialize for IpRange {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for IpRange {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        String::deserialize(d)?
            .parse()
            .map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn range(text: &str) -> IpRange {
        text.parse().unwrap()
    }

    proptest! {
        #[test]
        fn an_ipv4_range_matches_by_prefix(at: u32, bits in 0_u8..=32, other: u32) {
            let range = IpRange { network: masked(Ipv4Addr::from_bits(at).into(), bits), bits };
            prop_assert_eq!(range.to_string().parse(), Ok(range));
            let same = bits == 0 || (at ^ other) >> (32 - bits) == 0;
            let other = Ipv4Addr::from_bits(other);
            prop_assert_eq!(range.contains(other.into()), same);
            prop_assert_eq!(range.contains(other.to_ipv6_mapped().into()), same);
        }

        #[test]
        fn an_ipv6_range_matches_by_prefix(at: u128, bits in 0_u8..=128, other: u128) {
            let first = Ipv6Addr::from_bits(at);
            prop_assume!(first.to_ipv4_mapped().is_none());
            let range = IpRange { network: masked(first.into(), bits), bits };
            let same = bits == 0 || (at ^ other) >> (128 - bits) == 0;
            let other = Ipv6Addr::from_bits(other);
            prop_assume!(other.to_ipv4_mapped().is_none());
            prop_assert_eq!(range.contains(other.into()), same);
        }

        #[test]
        fn parsing_never_panics(text: String) {
            let _ = text.parse::<IpRange>();
        }
    }

    #[test]
    fn single_addresses_parse_and_address_families_never_match() {
        assert!(range("10.1.2.3").contains("10.1.2.3".parse().unwrap()));
        assert!(!range("10.1.2.3").contains("10.1.2.4".parse().unwrap()));
        assert!(!range("0.0.0.0/0").contains("::1".parse().unwrap()));
        assert!(!range("::/0").contains("127.0.0.1".parse().unwrap()));
        assert!(!range("::/0").contains("::ffff:127.0.0.1".parse().unwrap()));
    }

    #[test]
    fn invalid_ranges_are_rejected() {
        for bad in [
            "",
            "/",
            "/8",
            "10.0.0.0/",
            "10.0.0.0/33",
            "10.0.0.0/-1",
            "10.0.0.0/+8",
            "10.0.0.0/08",
            "10.0.0.0/8/8",
            "10.0.0.0/8 ",
            " 10.0.0.0/8",
            "10.0.0.1/8",
            "10.0.0/8",
            "010.0.0.0/8",
            "256.0.0.0/8",
            "::/129",
            "fd00::1/8",
            "fe80::1%eth0",
            "::ffff:10.0.0.0/104",
            "::ffff:10.0.0.1",
            "example.com",
            "10.0.0.0/255.0.0.0",
        ] {
            assert!(bad.parse::<IpRange>().is_err(), "{bad:?}");
        }
    }
}
