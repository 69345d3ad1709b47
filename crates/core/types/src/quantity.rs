//! Typed quantities: millicores, bytes and fractions of a GPU.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// CPU in thousandths of a core. Written `500m`, `2`, `0.5`. The range fits totals over thousands
/// of nodes, so request parsers must apply their own limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct MilliCpu(pub u32);

/// A size in bytes. Written `256Mi`, `1G`, `4096`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Bytes(pub u64);

/// The error for an invalid quantity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct QuantityError(String);

impl Bytes {
    /// `n` mebibytes.
    pub const fn mib(n: u64) -> Self {
        Self(n << 20)
    }
}

impl FromStr for MilliCpu {
    type Err = QuantityError;

    fn from_str(s: &str) -> Result<Self, QuantityError> {
        let bad = || {
            QuantityError(format!(
                "{:?} is not an amount of cpu: expected cores (2, 0.5) or thousandths of a core (500m), up to 4294967 cores",
                truncated(s)
            ))
        };
        let thousandths = match s.strip_suffix('m') {
            Some(digits) => parse_integer(digits).ok_or_else(bad)?,
            None => parse_scaled(s, 1000).ok_or_else(bad)?,
        };
        u32::try_from(thousandths).map(Self).map_err(|_| bad())
    }
}

impl FromStr for Bytes {
    type Err = QuantityError;

    fn from_str(s: &str) -> Result<Self, QuantityError> {
        let bad = || {
            QuantityError(format!(
                "{:?} is not a size: expected bytes (4096) or a number with Ki, Mi, Gi, Ti, k, M, G or T (256Mi), up to 8 EiB",
                truncated(s)
            ))
        };
        let split = s
            .find(|c: char| !c.is_ascii_digit() && c != '.')
            .unwrap_or(s.len());
        let (number, unit) = s.split_at(split);
        let unit: u64 = match unit {
            "" | "B" => 1,
            "k" | "K" | "kB" | "KB" => 1_000,
            "M" | "MB" => 1_000_000,
            "G" | "GB" => 1_000_000_000,
            "T" | "TB" => 1_000_000_000_000,
            "Ki" | "KiB" => 1 << 10,
            "Mi" | "MiB" => 1 << 20,
            "Gi" | "GiB" => 1 << 30,
            "Ti" | "TiB" => 1 << 40,
            _ => return Err(bad()),
        };
        parse_scaled(number, unit)
            .filter(|n| i64::try_from(*n).is_ok())
            .map(Self)
            .ok_or_else(bad)
    }
}

fn truncated(s: &str) -> String {
    s.chars().take(40).collect()
}

fn parse_integer(s: &str) -> Option<u64> {
    (!s.is_empty() && s.bytes().all(|b| b.is_ascii_digit())).then(|| s.parse().ok())?
}

/// Parses `s`, which may have up to nine decimals, and multiplies it by `unit` without floating point.
fn parse_scaled(s: &str, unit: u64) -> Option<u64> {
    let (int, frac) = s.split_once('.').map_or((s, None), |(i, f)| (i, Some(f)));
    let base = u128::from(parse_integer(int)?) * u128::from(unit);
    let part = match frac {
        None => 0,
        Some(f) if f.len() > 9 => return None,
        Some(f) => {
            u128::from(parse_integer(f)?) * u128::from(unit)
                / 10u128.pow(u32::try_from(f.len()).ok()?)
        }
    };
    u64::try_from(base + part).ok()
}

impl fmt::Display for MilliCpu {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_multiple_of(1000) {
            write!(f, "{}", self.0 / 1000)
        } else {
            write!(f, "{}m", self.0)
        }
    }
}

impl fmt::Display for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (shift, unit) in [(40, "Ti"), (30, "Gi"), (20, "Mi"), (10, "Ki")] {
            if self.0 >= 1 << shift && self.0.is_multiple_of(1 << shift) {
                return write!(f, "{}{unit}", self.0 >> shift);
            }
        }
        write!(f, "{}", self.0)
    }
}

macro_rules! quantity_serde {
    ($name:ident, $raw:ty, $number:expr) => {
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
                let wide = u128::from(self.0);
                if !s.is_human_readable() {
                    self.0.serialize(s)
                } else if i64::try_from(wide).is_ok() {
                    s.collect_str(self)
                } else {
                    // The parser refuses such sizes, but records hold them, as for "no limit".
                    // MessagePack writes a `u128` as 16 bytes, which JSON input cannot produce.
                    s.serialize_u128(wide)
                }
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
                if !d.is_human_readable() {
                    return <$raw>::deserialize(d).map(Self);
                }
                struct Visitor;
                impl serde::de::Visitor<'_> for Visitor {
                    type Value = $name;
                    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                        f.write_str($number)
                    }
                    fn visit_str<E: serde::de::Error>(self, s: &str) -> Result<$name, E> {
                        s.parse().map_err(E::custom)
                    }
                    fn visit_bytes<E: serde::de::Error>(self, bytes: &[u8]) -> Result<$name, E> {
                        let wide = <[u8; 16]>::try_from(bytes).map_err(E::custom)?;
                        let raw = <$raw>::try_from(u128::from_be_bytes(wide));
                        raw.map($name).map_err(E::custom)
                    }
                    fn visit_u64<E: serde::de::Error>(self, n: u64) -> Result<$name, E> {
                        n.to_string().parse().map_err(E::custom)
                    }
                    fn visit_i64<E: serde::de::Error>(self, n: i64) -> Result<$name, E> {
                        n.to_string().parse().map_err(E::custom)
                    }
                    fn visit_f64<E: serde::de::Error>(self, n: f64) -> Result<$name, E> {
                        n.to_string().parse().map_err(E::custom)
                    }
                }
                d.deserialize_any(Visitor)
            }
        }
    };
}

quantity_serde!(MilliCpu, u32, "an amount of cpu such as 2, 0.5 or 500m");
/// GPU capacity in thousandths of a device. Written `1`, `0.25`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct MilliGpu(pub u32);

impl MilliGpu {
    /// No GPU.
    pub const NONE: Self = Self(0);
    /// One whole GPU.
    pub const ONE: Self = Self(1_000);

    /// Whether the amount is zero.
    pub fn is_none(&self) -> bool {
        self.0 == 0
    }
}

impl fmt::Display for MilliGpu {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (f64::from(self.0) / 1_000.0).fmt(f)
    }
}

impl FromStr for MilliGpu {
    type Err = QuantityError;

    fn from_str(text: &str) -> Result<Self, QuantityError> {
        let invalid = |_| {
            QuantityError(
                "expected a number of GPUs such as 1, or a share of one such as 0.25".to_owned(),
            )
        };
        text.parse().map(|MilliCpu(n)| Self(n)).map_err(invalid)
    }
}

quantity_serde!(MilliGpu, u32, "a number of GPUs such as 1 or 0.25");
quantity_serde!(Bytes, u64, "a size such as 256Mi, 1G or 4096");

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Resources;

    #[test]
    fn quantities_parse_and_display() {
        assert_eq!("500m".parse(), Ok(MilliCpu(500)));
        assert_eq!("0.5".parse(), Ok(MilliCpu(500)));
        assert_eq!(
            "2".parse::<MilliCpu>().map(|c| c.to_string()),
            Ok("2".into())
        );
        // The total of 10,000 nodes with 256 cores each.
        let all = MilliCpu(2_560_000_000);
        assert_eq!(all.to_string().parse(), Ok(all));
        assert!("4294968".parse::<MilliCpu>().is_err());
        assert_eq!("256Mi".parse(), Ok(Bytes::mib(256)));
        assert_eq!("1.5Gi".parse(), Ok(Bytes::mib(1536)));
        assert_eq!(Bytes::mib(256).to_string(), "256Mi");
    }

    #[test]
    fn extreme_quantities_survive_the_named_encoding() {
        for (small, large) in [
            (0, 0),
            (1, 1 << 63),
            (333, u64::MAX >> 1),
            (u32::MAX, u64::MAX),
        ] {
            let resources = Resources {
                cpu: MilliCpu(small),
                memory: Bytes(large),
                disk: Bytes(small.into()),
                gpu: MilliGpu(small),
            };
            let bytes = crate::named::append(&resources, Vec::new()).unwrap();
            assert_eq!(
                crate::named::decode::<Resources>(&bytes).unwrap(),
                resources
            );
        }
    }

    #[test]
    fn hostile_quantities_are_refused() {
        for bad in [
            "",
            "-1",
            "1e9",
            "m",
            "NaN",
            "999999999999999999999",
            "1.0000000000000",
            "0x10",
            "١",
        ] {
            assert!(bad.parse::<MilliCpu>().is_err(), "{bad}");
            assert!(bad.parse::<Bytes>().is_err(), "{bad}");
        }
        assert!("16777216Ti".parse::<Bytes>().is_err());
    }

    #[test]
    fn fit_is_checked_in_every_dimension() {
        let need = Resources {
            gpu: MilliGpu::NONE,
            cpu: MilliCpu(500),
            memory: Bytes::mib(256),
            disk: Bytes(0),
        };
        let capacity = Resources {
            gpu: MilliGpu::NONE,
            cpu: MilliCpu(2000),
            memory: Bytes::mib(600),
            disk: Bytes(0),
        };
        assert_eq!(need.times_in(&capacity, 99), 2);
        assert!(need.fits(&capacity));
        assert_eq!(capacity.minus(&need, 2).memory, Bytes::mib(88));
    }
}
