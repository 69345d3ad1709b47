//! The addresses and names of the service network, which connects workloads across nodes.

use core::net::Ipv4Addr;
use std::ops::RangeInclusive;

/// The first address of the network.
pub const NETWORK: Ipv4Addr = Ipv4Addr::new(10, 212, 0, 0);
/// The prefix length of [`NETWORK`].
pub const PREFIX_LEN: u8 = 14;
/// The router and DNS server of every member.
pub const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 212, 0, 1);
/// A workload keeps one of these for its life.
pub const WORKLOAD_ADDRESSES: RangeInclusive<Ipv4Addr> =
    Ipv4Addr::new(10, 212, 1, 0)..=Ipv4Addr::new(10, 212, 255, 254);
/// Addresses of workload instances, unique in the cluster.
pub const INSTANCE_ADDRESSES: RangeInclusive<Ipv4Addr> =
    Ipv4Addr::new(10, 213, 0, 0)..=Ipv4Addr::new(10, 214, 255, 255);
/// Addresses of tasks and sandboxes, unique on their node.
pub const CLIENT_ADDRESSES: RangeInclusive<Ipv4Addr> =
    Ipv4Addr::new(10, 215, 0, 0)..=Ipv4Addr::new(10, 215, 255, 255);
/// The ports from which a published port of 0 is allocated.
pub const ALLOCATED_PORTS: RangeInclusive<u16> = 30_000..=32_767;
/// The last labels of `WORKLOAD.NAMESPACE.prism.internal`.
pub const DOMAIN: &str = "prism.internal";
/// A member's network interface.
pub const INTERFACE: &str = "svc0";

/// Whether `address` belongs to the service network.
pub fn contains(address: Ipv4Addr) -> bool {
    (address.to_bits() ^ NETWORK.to_bits()).leading_zeros() >= u32::from(PREFIX_LEN)
}
