//! Coordinates CPU pinning between supervisors on a host. Binding an abstract socket reserves a
//! quarter of a CPU until it is closed. If another process takes the names, runs stay unpinned.

use std::collections::BTreeMap;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// Names for each processor, and thousandths of it that one stands for.
const NAMES: u64 = 4;
const EACH: u64 = 1_000 / NAMES;

/// What is held, by processor.
#[derive(Debug, Default)]
pub struct CpuClaims(BTreeMap<usize, Vec<UnixDatagram>>);

impl CpuClaims {
    /// Has as much of a processor as `milli` thousandths of it take; false, and nothing changed, where others have too much.
    pub fn set(&mut self, cpu: usize, milli: u64) -> bool {
        let wanted = usize::try_from(milli.div_ceil(EACH).min(NAMES)).unwrap_or(0);
        let held = self.0.entry(cpu).or_default();
        let before = held.len();
        let free = (0..NAMES).filter_map(|n| bind(&format!("prism/processor/{cpu}/{n}")));
        held.extend(free.take(wanted.saturating_sub(before)));
        let has_all = held.len() >= wanted;
        held.truncate(if has_all { wanted } else { before });
        has_all
    }
}

fn bind(name: &str) -> Option<UnixDatagram> {
    let address = SocketAddr::from_abstract_name(name).ok()?;
    UnixDatagram::bind_addr(&address).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_processor_is_one_supervisors_until_it_lets_go() {
        // No machine has so many.
        let cpu = 1_000_000 + usize::try_from(std::process::id()).unwrap();
        let (mut one, mut other) = (CpuClaims::default(), CpuClaims::default());
        assert!(one.set(cpu, 600));
        assert!(!other.set(cpu, 500));
        assert!(other.set(cpu, 250));
        assert!(!one.set(cpu, 1_000));
        drop(other);
        assert!(one.set(cpu, 1_000));
        assert!(one.set(cpu, 0));
        assert!(CpuClaims::default().set(cpu, 1_000));
    }
}
