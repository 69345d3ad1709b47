//! Stands in for the gateway: turns clients' requests into proposals and sends the responses.

use std::sync::Arc;

use prism_state::{Command, IdempotencyKey, JobCommand, Proposal, Reply, Submission};
use prism_types::{JobId, Reason, Rejection};

use super::{Origin, Unconfirmed};
use crate::bugs::Bug;
use crate::server::Server;
use crate::sim::{Addr, ClientRequest, ClientResponse, Msg, Sim, short_id};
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
    pub fn on_request(
        &mut self,
        sim: &mut Sim,
        client: u32,
        op: (u64, u32),
        request: ClientRequest,
        forwarded: bool,
    ) {
        let leading = self.control.is_some();
        if !leading {
            // A follower may forward a request to the leader, at most once.
            if let (Some(leader), false, true) =
                (self.leader_hint(), forwarded, sim.rng.permille(500))
            {
                let msg = Msg::Request {
                    client,
                    op,
                    request,
                    forwarded: true,
                };
                sim.sometimes("a request passed on to the leader");
                return sim.send(self.addr(), Addr::Server(leader), msg);
            }
            return self.respond_to_client(
                sim,
                client,
                op,
                ClientResponse::NotLeader(self.leader_hint()),
                0,
            );
        }
        let proposal = match request {
            ClientRequest::Submit { number, keyed } => self.submission(sim, number, keyed),
            ClientRequest::Cancel(id) => keyed(Command::Job(JobCommand::Cancel { id }), client, op),
            ClientRequest::Pause(id, true) => {
                keyed(Command::Job(JobCommand::Pause { id }), client, op)
            }
            ClientRequest::Pause(id, false) => {
                keyed(Command::Job(JobCommand::Resume { id }), client, op)
            }
            ClientRequest::Instances(command) => keyed(*command, client, op),
            ClientRequest::Read => return self.read(sim, client, op),
        };
        self.enqueue(sim, proposal, Origin::Client(client, op));
    }

    fn submission(&self, sim: &mut Sim, number: u64, keyed: bool) -> Proposal {
        let id = JobId::new(
            self.leader_time(sim).0,
            u128::from(sim.rng.next_u64()) & 0xffff_ffff_ffff,
        );
        let command = Command::Job(JobCommand::Submit(Submission {
            id,
            spec: Arc::new(work::spec(number)),
            blobs: Vec::new(),
            seed: number,
        }));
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

    /// A read waits until a majority confirms that this server is still the leader.
    fn read(&mut self, sim: &mut Sim, client: u32, op: (u64, u32)) {
        if sim.has_bug(Bug::StaleRead) {
            let revision = self.control.as_ref().map_or(0, |c| c.revision);
            return self.respond_to_client(sim, client, op, ClientResponse::Read, revision);
        }
        if !self.raft.is_ready_leader() {
            return self.respond_to_client(
                sim,
                client,
                op,
                ClientResponse::NotLeader(self.leader_hint()),
                0,
            );
        }
        self.confirm(sim, Unconfirmed::Read { client, op });
    }

    pub(super) fn respond_with_result(
        &self,
        sim: &mut Sim,
        client: u32,
        op: (u64, u32),
        result: Result<Reply, Rejection>,
    ) {
        let revision = self.control.as_ref().map_or(0, |c| c.revision);
        let response = match result {
            Ok(Reply::JobCreated { id }) => {
                sim.note("client.accepted", [op.0, short_id(id), revision]);
                ClientResponse::Job(id)
            }
            Ok(_) => ClientResponse::Done,
            Err(e) if e.reason == Reason::NotLeader => ClientResponse::Unknown,
            Err(_) => ClientResponse::Rejected,
        };
        self.respond_to_client(sim, client, op, response, revision);
    }

    pub(crate) fn respond_to_client(
        &self,
        sim: &mut Sim,
        client: u32,
        op: (u64, u32),
        response: ClientResponse,
        revision: u64,
    ) {
        let msg = Msg::Response {
            op,
            response,
            revision,
        };
        sim.send(self.addr(), Addr::Client(client), msg);
    }
}
