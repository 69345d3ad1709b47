//! The network interfaces of a VM.

use core::net::Ipv4Addr;
use std::fmt;
use std::str::FromStr;

use prism_types::is_default;
use serde::{Deserialize, Serialize};

use crate::error::quoted;

/// One virtio network interface.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VmNetwork {
    /// A libvirt network. Without libvirt, only [`Self::DEFAULT`] exists.
    pub network: String,
    /// `None` lets the driver choose.
    #[serde(default, skip_serializing_if = "is_default")]
    pub mac_address: Option<MacAddress>,
    /// The address that DHCP assigns. `None` accepts any.
    #[serde(default, skip_serializing_if = "is_default")]
    pub ip_address: Option<Ipv4Addr>,
}

impl VmNetwork {
    /// The network of an interface that names none.
    pub const DEFAULT: &str = "default";
}

/// A unicast Ethernet address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MacAddress(pub [u8; 6]);

impl FromStr for MacAddress {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let octet = |part: &str| {
            let is_pair = part.len() == 2 && !part.starts_with('+');
            u8::from_str_radix(part, 16).ok().filter(|_| is_pair)
        };
        let octets: Option<Vec<u8>> = text.split(':').map(octet).collect();
        match octets.and_then(|octets| <[u8; 6]>::try_from(octets).ok()) {
            Some(octets) if octets[0] & 1 == 0 && octets != [0; 6] => Ok(Self(octets)),
            Some(_) => Err(format!(
                "{text} is not a unicast address; use one that starts with 52:54:00"
            )),
            None => Err(format!(
                "expected a MAC address such as 52:54:00:12:34:56, found {}",
                quoted(text)
            )),
        }
    }
}

impl fmt::Display for MacAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.map(|octet| format!("{octet:02x}")).join(":"))
    }
}
