//! A provider that loses requests and answers, lists machines late and has no idempotency.

use prism_controllers::ProviderCall;
use prism_state::{Command, CreateOutcome, ListedMachine, PoolCommand};
use prism_types::{Millis, Name, NodeId, TimeMs, TokenId};

use super::{Event, PoolBug, PoolSim, SECOND};

/// The pools' `listing_delay`. Until then, a new machine may be missing from any listing.
pub(super) const LISTING_DELAY: u64 = 20 * SECOND;
pub(super) const TOKEN_HASH: [u8; 32] = [7; 32];

pub(super) struct CloudRequest {
    pub term: u64,
    pub started: TimeMs,
    pub call: ProviderCall,
    /// The join token of a `Create`.
    pub token: Option<TokenId>,
}

pub(super) struct CloudMachine {
    pub name: Name,
    pub pool: Name,
    pub token: Option<TokenId>,
    pub node: NodeId,
    /// From this time on, every listing has the machine.
    visible: TimeMs,
    /// When the machine stops costing money.
    pub ends: Option<TimeMs>,
    pub has_worker: bool,
}

impl CloudMachine {
    pub fn exists(&self, now: TimeMs) -> bool {
        self.ends.is_none_or(|ends| ends > now)
    }
}

impl PoolSim {
    pub(super) fn serve(&mut self, request: CloudRequest) {
        let command = match request.call.clone() {
            ProviderCall::Create { pool, machine } => {
                let outcome = self.create(&pool, &machine, request.token);
                PoolCommand::Created {
                    pool,
                    machine,
                    outcome,
                }
            }
            ProviderCall::Remove { pool, machine } => {
                let result = self.remove(&machine);
                PoolCommand::Removed {
                    pool,
                    machine,
                    result,
                }
            }
            ProviderCall::List { pool } => {
                let result = self.list(&pool);
                PoolCommand::Listed {
                    pool,
                    started: request.started,
                    result,
                }
            }
        };
        let longest = if self.fault(self.fault_rate, "late answers") {
            40 * SECOND
        } else {
            500
        };
        self.later(
            1,
            longest,
            Event::Answer(request.term, request.call, Box::new(Command::Pool(command))),
        );
    }

    fn create(&mut self, pool: &Name, name: &Name, token: Option<TokenId>) -> CreateOutcome {
        if self.fault(self.fault_rate / 2, "refused requests") {
            return match self.now.0 % 2 {
                0 => CreateOutcome::Refused("access denied".to_owned()),
                _ => CreateOutcome::Later("no capacity".to_owned(), Millis(5 * SECOND)),
            };
        }
        if self.fault(self.fault_rate / 2, "lost requests") {
            return CreateOutcome::Unknown("timed out".to_owned());
        }
        let id = self.add_machine(pool, name, token);
        if !self.fault(self.fault_rate, "lost answers") {
            return CreateOutcome::Accepted(id.to_string());
        }
        match self.bug {
            Some(PoolBug::TimeoutMeansRefused) => CreateOutcome::Refused("timed out".to_owned()),
            Some(PoolBug::CreateRepeated) => {
                CreateOutcome::Accepted(self.add_machine(pool, name, token).to_string())
            }
            _ => CreateOutcome::Unknown("timed out".to_owned()),
        }
    }

    fn add_machine(&mut self, pool: &Name, name: &Name, token: Option<TokenId>) -> usize {
        self.count("machines created");
        let id = self.machines.len();
        let machine = CloudMachine {
            name: name.clone(),
            pool: pool.clone(),
            token,
            node: NodeId::new(self.now.0, self.next_number().into()),
            visible: TimeMs(self.now.0 + self.rng.below(LISTING_DELAY)),
            ends: None,
            has_worker: false,
        };
        self.machines.push(machine);
        if !self.fault(self.fault_rate / 2, "machines that never join") {
            self.later(100, 30 * SECOND, Event::Boot(id));
        }
        if self.fault(self.fault_rate, "machines taken back") {
            let notice = self.rng.permille(600);
            self.later(SECOND, 90 * SECOND, Event::Reclaim(id, notice));
        }
        id
    }

    /// The provider searches by tag, so this can miss a new machine and still report success.
    fn remove(&mut self, name: &Name) -> Result<(), String> {
        if self.fault(self.fault_rate, "failed removals") {
            return Err("internal error".to_owned());
        }
        for id in 0..self.machines.len() {
            if self.machines[id].name == *name && self.is_listed(id) {
                self.terminate(id);
            }
        }
        match self.fault(self.fault_rate, "lost answers") {
            true => Err("timed out".to_owned()),
            false => Ok(()),
        }
    }

    pub(super) fn terminate(&mut self, id: usize) {
        let ends = TimeMs(self.now.0 + self.rng.below(8 * SECOND));
        self.machines[id].ends.get_or_insert(ends);
        self.stop_worker(id);
    }

    fn is_listed(&mut self, id: usize) -> bool {
        let machine = &self.machines[id];
        machine.exists(self.now) && (machine.visible <= self.now || self.rng.permille(300))
    }

    fn list(&mut self, pool: &Name) -> Result<Vec<ListedMachine>, String> {
        if self.fault(self.fault_rate / 2, "failed listings") {
            return match self.bug {
                Some(PoolBug::FailedListingIsEmpty) => Ok(Vec::new()),
                _ => Err("throttled".to_owned()),
            };
        }
        let mut listing = Vec::new();
        for id in 0..self.machines.len() {
            if self.machines[id].pool == *pool && self.is_listed(id) {
                let name = self.machines[id].name.clone();
                listing.push(ListedMachine {
                    name,
                    provider_id: id.to_string(),
                    status: String::new(),
                });
            }
        }
        Ok(listing)
    }
}
