//! Allocates service network addresses round-robin, so that a released address is reused late.

use core::net::Ipv4Addr;
use core::ops::RangeInclusive;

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
        allocate(state, &mut self.workload, service_net::WORKLOAD_ADDRESSES)
    }

    pub(crate) fn next_instance(&mut self, state: &State) -> Result<Ipv4Addr, Rejection> {
        allocate(state, &mut self.instance, service_net::INSTANCE_ADDRESSES)
    }
}

/// Each range is far larger than its limit of records, so one decision never wraps around to an
/// address that it has just allocated.
fn allocate(
    state: &State,
    cursor: &mut u32,
    range: RangeInclusive<Ipv4Addr>,
) -> Result<Ipv4Addr, Rejection> {
    let (first, last) = range.into_inner();
    let size = last.to_bits() - first.to_bits() + 1;
    for _ in 0..size {
        let offset = *cursor % size;
        *cursor = offset + 1;
        let address = Ipv4Addr::from_bits(first.to_bits() + offset);
        if !state.index.addresses.contains(&address) {
            return Ok(address);
        }
    }
    let message = format!("all service addresses from {first} to {last} are in use");
    Err(Rejection::retryable(Reason::Overloaded, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allocation_wraps_around_and_skips_used_addresses() {
        let address = |n| Ipv4Addr::new(10, 0, 0, n);
        let (mut state, mut cursor) = (State::default(), 2);
        state.index.addresses.insert(address(1));
        for expected in [Some(3), Some(2), None] {
            let found = allocate(&state, &mut cursor, address(1)..=address(3)).ok();
            assert_eq!(found, expected.map(address));
            state.index.addresses.extend(found);
        }
    }
}
