//! Changes to the records of pools, and their encoding.

use prism_types::Name;

use super::record::{MachineRecord, PoolRecord};
use crate::area::AreaChange;
use crate::codec::format::DataFormat;
use crate::codec::{delete, encode_named, put};
use crate::{KeyValue, State};

/// A write to a pool or machine record.
#[derive(Clone, Debug, PartialEq)]
pub enum PoolChange {
    /// `pools/NAME`.
    Pool(Box<PoolRecord>),
    /// `pools/NAME` removed.
    PoolRemoved(Name),
    /// `machines/POOL/NAME`.
    Machine(Box<MachineRecord>),
    /// `machines/POOL/NAME` removed.
    MachineRemoved(Name, Name),
}

impl AreaChange for PoolChange {
    fn apply(&self, state: &mut State) {
        match self {
            Self::Pool(r) => _ = state.pools.pools.insert(r.spec.name.clone(), (**r).clone()),
            Self::PoolRemoved(name) => _ = state.pools.pools.remove(name),
            Self::Machine(r) => {
                let machines = state.pools.machines.entry(r.pool.clone()).or_default();
                machines.insert(r.name.clone(), (**r).clone());
            }
            Self::MachineRemoved(pool, name) => {
                if let Some(machines) = state.pools.machines.get_mut(pool) {
                    machines.remove(name);
                    if machines.is_empty() {
                        state.pools.machines.remove(pool);
                    }
                }
            }
        }
    }

    fn encode(&self, _: DataFormat) -> Vec<KeyValue> {
        match self {
            Self::Pool(r) => put(format!("pools/{}", r.spec.name), encode_named(r)),
            Self::PoolRemoved(name) => delete(format!("pools/{name}")),
            Self::Machine(r) => put(format!("machines/{}/{}", r.pool, r.name), encode_named(r)),
            Self::MachineRemoved(pool, name) => delete(format!("machines/{pool}/{name}")),
        }
    }

    fn supersedable_key(&self) -> Option<String> {
        None
    }
}
