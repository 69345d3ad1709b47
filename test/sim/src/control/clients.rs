//! Stands in for the gateway: turns clients' requests into proposals and sends the responses.

use std::sync::Arc;

use prism_state::{Command, IdempotencyKey, Proposal, Reply, Submission};
use prism_types::{JobId, Reason, Rejection};

use super::{Origin, Unconfirmed};
use crate::bugs::Bug;
use crate::server::Server;
use crate::sim::{Addr, Ask, Msg, Sim, Told, short};
use crate::work;

/// Adds an idempotency key, so that a duplicate from the network changes nothing.
fn keyed(command: Command, client: u32, (op, _): (u64, u32)) -> Proposal {
    let key = IdempotencyKey {
        key: format!("client-{client}-{op}").into(),
        request_digest: [0; 32],
    };
    Proposal {
        command,
        key: Some(key),
        origin: None,
    }
}

impl Server {
    /// Handles a client's request.
    pub fn on_ask(&mut self, sim: &mut Sim, client: u32, op: (u64, u32), ask: Ask, passed: bool) {
        let leading = self.control.is_some();
        if !leading {
            // A write is passed on to the leader, once.
            if let (Some(leader), false, true) = (self.hint(), passed, sim.rng.permille(500)) {
                let msg = Msg::Ask {
                    client,
                    op,
                    ask,
                    passed: true,
                };
                sim.sometimes("a request passed on to the leader");
                return sim.send(self.addr(), Addr::Server(leader), msg);
            }
            return self.tell_client(sim, client, op, Told::NotLeader(self.hint()), 0);
        }
        let proposal = match ask {
            Ask::Submit { number, keyed } => self.submission(sim, number, keyed),
            Ask::Cancel(id) => keyed(Command::CancelJob { id }, client, op),
            Ask::Pause(id, true) => keyed(Command::PauseJob { id }, client, op),
            Ask::Pause(id, false) => keyed(Command::ResumeJob { id }, client, op),
            Ask::Instances(command) => keyed(*command, client, op),
            Ask::Read => return self.read(sim, client, op),
        };
        self.enqueue(sim, proposal, Origin::Client(client, op));
    }

    fn submission(&self, sim: &mut Sim, number: u64, keyed: bool) -> Proposal {
        let id = JobId::new(
            self.leader_time(sim).0,
            u128::from(sim.rng.draw()) & 0xffff_ffff_ffff,
        );
        let command = Command::SubmitJob(Submission {
            id,
            spec: Arc::new(work::spec(number)),
            blobs: Vec::new(),
            seed: number,
        });
        let mut digest = [0; 32];
        digest[..8].copy_from_slice(&number.to_le_bytes());
        let key = keyed.then(|| IdempotencyKey {
            key: format!("request-{number}").into(),
            request_digest: digest,
        });
        Proposal {
            command,
            key,
            origin: None,
        }
    }

    /// A read waits until a majority has said that this server still leads.
    fn read(&mut self, sim: &mut Sim, client: u32, op: (u64, u32)) {
        if sim.has(Bug::StaleRead) {
            let revision = self.control.as_ref().map_or(0, |c| c.revision);
            return self.tell_client(sim, client, op, Told::Read, revision);
        }
        if !self.raft.is_settled() {
            return self.tell_client(sim, client, op, Told::NotLeader(self.hint()), 0);
        }
        self.confirm(sim, Unconfirmed::Read { client, op });
    }

    pub(super) fn answer_client(
        &self,
        sim: &mut Sim,
        client: u32,
        op: (u64, u32),
        answer: Result<Reply, Rejection>,
    ) {
        let revision = self.control.as_ref().map_or(0, |c| c.revision);
        let told = match answer {
            Ok(Reply::JobCreated { id }) => {
                sim.note("client.accepted", [op.0, short(id), revision]);
                Told::Job(id)
            }
            Ok(_) => Told::Done,
            Err(e) if e.reason == Reason::NotLeader => Told::Unknown,
            Err(_) => Told::Refused,
        };
        self.tell_client(sim, client, op, told, revision);
    }

    pub(crate) fn tell_client(
        &self,
        sim: &mut Sim,
        client: u32,
        op: (u64, u32),
        told: Told,
        revision: u64,
    ) {
        let msg = Msg::Tell { op, told, revision };
        sim.send(self.addr(), Addr::Client(client), msg);
    }
}
