//! Partitions and delays links between nodes, and counts the affected packets.

use anyhow::{Result, ensure};
use prism_e2e::net::Machine;

use crate::delay::{Delay, DelayStats};
use crate::member::Kind;
use crate::site::{ROUTER_PORT, TestCluster};

impl TestCluster {
    /// Number of network endpoints. Cluster members are indexed first, then etcd members.
    pub fn endpoint_count(&self) -> usize {
        self.members.len() + self.start_etcd.len()
    }

    /// Whether the endpoint is behind the NAT router.
    fn is_behind_nat(&self, index: usize) -> bool {
        self.members
            .get(index)
            .is_some_and(|m| m.kind == Kind::NatWorker)
    }

    /// The machine that connects the endpoint to the bridge: its own, or the NAT router.
    fn gateway(&self, index: usize) -> &Machine {
        match self.members.get(index) {
            Some(member) if member.kind == Kind::NatWorker => &self.router,
            Some(member) => &member.machine,
            None => &self.start_etcd[index - self.members.len()].machine,
        }
    }

    /// The source addresses of the endpoint's packets, as seen on the bridge.
    fn addresses(&self, index: usize) -> &[String] {
        match self.members.get(index) {
            Some(member) => &member.addresses,
            None => std::slice::from_ref(&self.start_etcd[index - self.members.len()].address),
        }
    }

    /// The endpoint's bridge port.
    fn port(&self, index: usize) -> usize {
        match index.checked_sub(self.members.len()) {
            Some(etcd) => ROUTER_PORT + 1 + etcd,
            None if self.is_behind_nat(index) => ROUTER_PORT,
            None => index,
        }
    }

    /// Starts dropping all packets that `from` sends to `to`.
    pub fn cut(&self, from: usize, to: usize) -> Result<()> {
        let rules: Vec<String> = self
            .addresses(from)
            .iter()
            .map(|a| format!("iptables -w -A chaos -s {a} -j DROP"))
            .collect();
        self.gateway(to).shell(&rules.join("\n")).map(drop)
    }

    /// Delays each packet to or from the endpoint by a random time in the range `ms`, in milliseconds.
    pub fn delay(&mut self, index: usize, ms: (u64, u64)) -> Result<()> {
        ensure!(self.delay.is_none(), "only one is delayed at a time");
        self.delay = Some(Delay::start(&self.holders, self.port(index), ms)?);
        Ok(())
    }

    /// Removes the delay added by [`TestCluster::delay`], if any, and returns its statistics.
    ///
    /// # Errors
    /// Fails if the delay failed while active or cannot be removed.
    pub fn remove_delay(&mut self) -> Result<DelayStats> {
        self.delay
            .take()
            .map_or(Ok(DelayStats::default()), Delay::stop)
    }

    /// Partitions the endpoints in `group` from all others, in both directions.
    pub fn partition(&self, group: &[usize]) -> Result<()> {
        // Endpoints behind the router share its link, so they are not separated from each other.
        let others = (0..self.endpoint_count()).filter(|index| !group.contains(index));
        for other in others {
            for this in group {
                if self.is_behind_nat(other) && self.is_behind_nat(*this) {
                    continue;
                }
                self.cut(*this, other)?;
                self.cut(other, *this)?;
            }
        }
        Ok(())
    }

    /// All machines that can have drop rules.
    fn machines(&self) -> impl Iterator<Item = &Machine> {
        let own = self.members.iter().map(|m| &m.machine);
        own.chain(self.start_etcd.iter().map(|e| &e.machine))
            .chain([&self.router])
    }

    /// Number of packets dropped by the active [`TestCluster::disconnect`] rules.
    pub fn dropped(&self) -> Result<u64> {
        let mut dropped = 0;
        for machine in self.machines() {
            let listed = machine.shell("iptables -w -nvxL chaos")?;
            let packets = listed.lines().filter(|l| l.contains("DROP"));
            dropped += packets
                .filter_map(|l| l.split_whitespace().next()?.parse::<u64>().ok())
                .sum::<u64>();
        }
        Ok(dropped)
    }

    /// Removes all rules added by [`TestCluster::disconnect`].
    pub fn restore_links(&self) -> Result<()> {
        for machine in self.machines() {
            machine.shell("iptables -w -F chaos")?;
        }
        Ok(())
    }
}
