//! Reads the messages of an open session.

use prism_control::steps::{
    HeartbeatEffect, REPORT_BATCH, heartbeat_effect, may_renew, report_command,
};
use prism_protocol::{Readings, ToControl};
use prism_state::{ClusterCommand, Command};
use prism_types::{NodeId, NodeState};

use super::{Origin, Unconfirmed};
use crate::bugs::Bug;
use crate::invariants::a_lease_is_its_sessions_own::check_renewal;
use crate::server::Server;
use crate::sim::Sim;

impl Server {
    pub(super) fn read_reports(&mut self, sim: &mut Sim, conn: u64) {
        let now = self.leader_time(sim);
        let Some(connection) = self.connection(conn) else {
            return;
        };
        let (node, count) = (connection.node, connection.inbox.len().min(REPORT_BATCH));
        let reports: Vec<ToControl> = connection.inbox.drain(..count).collect();
        if let Some(session) = self.session(node) {
            session.on_reports(&reports, now);
        }
        for report in reports {
            match report {
                ToControl::Heartbeat { readings, credits } => {
                    self.heartbeat(sim, conn, node, readings, credits);
                }
                ToControl::Renew { sent } => self.renew(sim, conn, node, sent),
                other => match report_command(node, other) {
                    Ok(report) => self.enqueue_for(sim, conn, report.command, report.acknowledge),
                    Err(_) => return self.on_hang_up(sim, conn),
                },
            }
        }
    }

    fn heartbeat(
        &mut self,
        sim: &mut Sim,
        conn: u64,
        node: NodeId,
        readings: Readings,
        credits: u32,
    ) {
        let now = self.leader_time(sim);
        let Some(session) = self.session(node) else {
            return;
        };
        sim.check(
            "a_lease_is_its_sessions_own",
            check_renewal(session.link.conn, conn),
        );
        if session.on_heartbeat(readings, credits, now) {
            self.request_round(sim);
        }
        let control = self.control.as_ref();
        match control.and_then(|c| heartbeat_effect(&c.state, node)) {
            None => {}
            Some(HeartbeatEffect::EndSession) if !sim.has_bug(Bug::OfflineKeepsSession) => {
                sim.sometimes("an offline node was heard of in its old session");
                self.on_hang_up(sim, conn);
            }
            Some(_) => {
                let command = Command::Cluster(ClusterCommand::SetNodeState {
                    id: node,
                    state: NodeState::Healthy,
                });
                self.enqueue(sim, command.into(), Origin::Nobody);
            }
        }
    }

    fn renew(&mut self, sim: &mut Sim, conn: u64, node: NodeId, sent: u64) {
        if let Some(control) = &self.control
            && control.sessions.contains_key(&node)
            && may_renew(&control.state, node)
            && self.raft.is_ready_leader()
        {
            self.confirm(sim, Unconfirmed::Renewal { conn, node, sent });
        }
    }
}
