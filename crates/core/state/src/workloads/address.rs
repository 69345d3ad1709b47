//! Allocates service network addresses round-robin, so that a released address is reused late.

use core::net::Ipv4Addr;
use core::ops::RangeInclusive;
use std::collections::BTreeSet;

use prism_types::{Reason, Rejection, service_net};
use serde::{Deserialize, Serialize};

use crate::State;

/// The offset in each address range at which the next search starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressCursors {
    workload: u32,
    instance: u32,
}

impl AddressCursors {
    pub(crate) fn next_workload(&mut self, state: &State) -> Result<Ipv4Addr, Rejection> {
        allocate(
            &state.index.workloads.addresses,
            &mut self.workload,
            service_net::WORKLOAD_ADDRESSES,
        )
    }

    pub(crate) fn next_instance(&mut self, state: &State) -> Result<Ipv4Addr, Rejection> {
        allocate(
            &state.index.workloads.addresses,
            &mut self.instance,
            service_net::INSTANCE_ADDRESSES,
        )
    }
}

/// Each range is far larger than its limit of records, so one decision never wraps around to an
/// address that it has just allocated.
pub fn allocate(
    used: &BTreeSet<Ipv4Addr>,
    cursor: &mut u32,
    range: RangeInclusive<Ipv4Addr>,
) -> Result<Ipv4Addr, Rejection> {
    let (first, last) = range.into_inner();
    let size = last.to_bits() - first.to_bits() + 1;
    for _ in 0..size {
        let offset = *cursor % size;
        *cursor = offset + 1;
        let address = Ipv4Addr::from_bits(first.to_bits() + offset);
        if !used.contains(&address) {
            return Ok(address);
        }
    }
    let message = format!("all service addresses from {first} to {last} are in use");
    Err(Rejection::retryable(Reason::Overloaded, message))
}
