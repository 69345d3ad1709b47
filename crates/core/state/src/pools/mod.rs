//! Pools and their machines. A machine's record is committed before the provider is called, and
//! stays until the provider confirms that the machine is gone.

pub(crate) mod area;
pub(crate) mod change;
mod command;
pub(crate) mod decide;
mod fit;
mod record;
mod secrets;

use std::collections::BTreeMap;

use prism_types::Name;

use crate::{Change, PoolChange, State};

pub use command::{CreateOutcome, ListedMachine, PoolCommand};
pub(crate) use fit::NO_WRITABLE_APPS;
pub(crate) use fit::pool_node_mismatch;
pub use fit::{may_outlive_node, pool_instance_mismatch, pool_mismatch, with_unlimited_disk};
pub use record::{
    CREATE_DEADLINE, MachinePhase, MachineRecord, PoolDeferral, PoolPause, PoolRecord,
};

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PoolTable {
    pools: BTreeMap<Name, PoolRecord>,
    /// By pool, then by name.
    machines: BTreeMap<Name, BTreeMap<Name, MachineRecord>>,
}

impl PoolTable {
    /// The changes that rebuild the table.
    pub(crate) fn changes(&self) -> impl Iterator<Item = Change> + '_ {
        let pools = self.pools.values().cloned().map(Change::from);
        let machines = self.machines.values().flat_map(BTreeMap::values);
        pools.chain(machines.cloned().map(Change::from))
    }
}

impl From<PoolRecord> for Change {
    fn from(record: PoolRecord) -> Self {
        Self::Pool(PoolChange::Pool(Box::new(record)))
    }
}

impl From<MachineRecord> for Change {
    fn from(record: MachineRecord) -> Self {
        Self::Pool(PoolChange::Machine(Box::new(record)))
    }
}

impl State {
    /// All pools, sorted by name.
    pub fn pools(&self) -> impl DoubleEndedIterator<Item = &PoolRecord> + ExactSizeIterator {
        self.pools.pools.values()
    }

    /// Returns a pool by name.
    pub fn pool(&self, name: &Name) -> Option<&PoolRecord> {
        self.pools.pools.get(name)
    }

    /// A pool's machines in every phase, sorted by name.
    pub fn machines<'a>(
        &'a self,
        pool: &Name,
    ) -> impl Iterator<Item = &'a MachineRecord> + use<'a> {
        self.pools
            .machines
            .get(pool)
            .into_iter()
            .flat_map(BTreeMap::values)
    }

    /// The number of machines that count against a pool's maximum.
    pub fn machine_count(&self, pool: &Name) -> u32 {
        let count = self.pools.machines.get(pool).map_or(0, BTreeMap::len);
        u32::try_from(count).unwrap_or(u32::MAX)
    }

    /// Returns one of a pool's machines.
    pub fn machine(&self, pool: &Name, name: &Name) -> Option<&MachineRecord> {
        self.pools.machines.get(pool)?.get(name)
    }

    /// The machine whose join token admitted this node.
    pub fn machine_of(&self, node: prism_types::NodeId) -> Option<&MachineRecord> {
        let member = self.member(node).filter(|member| member.token.is_some())?;
        let mut named = self
            .pools
            .machines
            .values()
            .filter_map(|all| all.get(&member.name));
        named.find(|machine| machine.token == member.token)
    }

    /// The pool that borrowed this node, known from its join on.
    pub fn pool_of(&self, node: prism_types::NodeId) -> Option<&Name> {
        let recorded = self.node(node).and_then(|node| node.record().pool.as_ref());
        recorded.or_else(|| Some(&self.machine_of(node)?.pool))
    }

    /// A pool whose provider needs a secret of `namespace` for which `matches` holds.
    pub(crate) fn pool_using_secret(
        &self,
        namespace: &Name,
        matches: impl Fn(&str) -> bool,
    ) -> Option<&PoolRecord> {
        self.pools().find(|pool| {
            pool.spec.provider.secrets().into_iter().any(|name| {
                match self.pool_secret(&pool.spec, name) {
                    Some(secret) => secret.namespace == *namespace && matches(&secret.name),
                    None => pool.spec.secret_namespace == *namespace && matches(name),
                }
            })
        })
    }
}
