//! Holds back reads and lease renewals until a majority confirms that this server still leads.

use prism_protocol::ToWorker;
use prism_types::NodeId;

use crate::server::Server;
use crate::sim::{ClientResponse, Sim};

/// A response that only the current leader may send.
#[derive(Debug)]
pub(super) enum Unconfirmed {
    Read { client: u32, op: (u64, u32) },
    Renewal { conn: u64, node: NodeId, sent: u64 },
}

impl Server {
    pub(super) fn confirm(&mut self, sim: &mut Sim, response: Unconfirmed) {
        let probe = self.probe_leadership(sim);
        if let Some(control) = &mut self.control {
            control.unconfirmed.push((probe, response));
        }
        self.process_pending(sim);
    }

    /// Sends the responses whose probe a majority has answered.
    pub fn send_confirmed(&mut self, sim: &mut Sim) {
        let Some(control) = &mut self.control else {
            return;
        };
        // This server may lead Raft again after another leader's commits, with a stale state.
        if !self.raft.is_ready_leader() || control.fence != self.table.fence() {
            return;
        }
        let (answered, revision) = (self.raft.confirmed_probe(), control.revision);
        let is_locked = control.is_committing();
        let waiting = std::mem::take(&mut control.unconfirmed).into_iter();
        let (ready, later): (Vec<_>, Vec<_>) = waiting.partition(|(probe, response)| {
            let is_blocked = is_locked && matches!(response, Unconfirmed::Read { .. });
            *probe <= answered && !is_blocked
        });
        control.unconfirmed = later;
        for (_, response) in ready {
            match response {
                Unconfirmed::Read { client, op } => {
                    self.respond_to_client(sim, client, op, ClientResponse::Read, revision);
                }
                Unconfirmed::Renewal { conn, node, sent } => {
                    if self.session(node).is_some_and(|s| s.link.conn == conn) {
                        sim.sometimes("a lease was renewed");
                        self.send_to_worker(sim, node, ToWorker::Renewed { sent });
                    }
                }
            }
        }
    }
}
