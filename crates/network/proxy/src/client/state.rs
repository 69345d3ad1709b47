//! Everything that the client replays to a new proxy.

use std::collections::{BTreeMap, HashMap, HashSet};

use prism_services::{EndpointState, ServiceTable, VisitorAnswer, VisitorQuery};
use prism_tunnel::TunnelCredentials;
use prism_types::InstanceId;
use tokio::sync::{mpsc, oneshot};

use crate::protocol::{CallReply, LOGIN_VERSION, MAX_FRAME, ProxyRequest, VERSION, frame};
use crate::{MemberRegistration, ProxyError, ProxySettings, process};

#[derive(Default)]
pub(super) struct ClientState {
    pub settings: ProxySettings,
    pub credentials: Option<TunnelCredentials>,
    pub table: ServiceTable,
    /// The table came from a leader rather than from disk.
    pub has_live_table: bool,
    pub members: HashMap<String, MemberRegistration>,
    /// The router in which each member was registered.
    pub epochs: HashMap<String, u64>,
    /// The members of an earlier daemon that stay, once they are known.
    pub retained: Option<HashSet<String>>,
    pub local: HashMap<InstanceId, EndpointState>,
    /// Unanswered calls with their frames.
    pub calls: BTreeMap<u64, (Vec<u8>, oneshot::Sender<CallReply>)>,
    /// The protocol version of the proxy.
    pub version: u32,
    pub last_call: u64,
    /// Unsent frames, or `None` while disconnected.
    pub outbox: Option<Vec<u8>>,
    /// The proxy was shut down. Only a registration starts it again.
    pub stopped: bool,
    /// Takes questions to the current session with the leader.
    pub visitors: Option<mpsc::Sender<(u64, VisitorQuery)>>,
    /// An older proxy was told to exit. Once is enough, if a launcher starts the same version again.
    pub has_replaced_proxy: bool,
}

impl ClientState {
    pub fn needs_proxy(&self) -> bool {
        !self.stopped
            && (!self.members.is_empty() || process::is_proxy_needed(&self.table, &self.settings))
    }

    /// Queues a request. An overflow ends the connection, and the next one replays the state.
    pub fn send(&mut self, request: &ProxyRequest) {
        self.outbox.take_if(|outbox| outbox.len() > MAX_FRAME);
        if let Some(outbox) = &mut self.outbox {
            outbox.extend(frame(request));
        }
    }

    pub fn call(
        &mut self,
        request: impl FnOnce(u64) -> ProxyRequest,
    ) -> (u64, oneshot::Receiver<CallReply>) {
        self.last_call += 1;
        let request = request(self.last_call);
        let (sender, receiver) = oneshot::channel();
        self.calls.insert(self.last_call, (frame(&request), sender));
        self.send(&request);
        (self.last_call, receiver)
    }

    pub fn ask_leader(&mut self, call: u64, query: VisitorQuery) {
        if self
            .visitors
            .as_ref()
            .is_none_or(|to| to.try_send((call, query)).is_err())
        {
            let answer = VisitorAnswer::Unavailable;
            self.send(&ProxyRequest::Visitor { call, answer });
        }
    }

    /// Restarts a proxy that has outlived an upgrade, once a route needs a login that it cannot check.
    pub fn replace_outdated_proxy(&mut self) {
        if self.has_replaced_proxy
            || self.outbox.is_none()
            || !(1..LOGIN_VERSION).contains(&self.version)
        {
            return;
        }
        let is_protected = |entry: &prism_services::ServiceEntry| {
            entry
                .routes
                .iter()
                .any(|route| route.required_login().is_some())
        };
        if !self.table.services().any(is_protected) {
            return;
        }
        tracing::info!("restarting the service proxy, which is too old for routes with a login");
        self.has_replaced_proxy = true;
        // Another node ID is the only request that ends an older proxy but keeps its router.
        let mut settings = self.settings.clone();
        settings.node.0.0 ^= 1;
        self.send(&ProxyRequest::Configure {
            version: VERSION,
            settings,
        });
    }

    pub fn fail_calls(&mut self, error: &ProxyError) {
        for (_, caller) in std::mem::take(&mut self.calls).into_values() {
            let _ = caller.send(CallReply::Failed(error.clone()));
        }
    }

    pub fn set_local(&mut self, instance: InstanceId, state: EndpointState) {
        let is_new = self.local.insert(instance, state).is_none();
        self.send(&ProxyRequest::LocalState { instance, state });
        // Instances that never were members are not unregistered.
        if is_new && self.local.len().is_multiple_of(1024) {
            let members: HashSet<_> = self
                .members
                .values()
                .filter_map(|member| member.instance)
                .collect();
            self.local
                .retain(|id, _| members.contains(id) || self.table.endpoint(*id).is_some());
        }
    }

    pub fn forget(&mut self, key: &str) {
        if let Some(instance) = self.members.remove(key).and_then(|member| member.instance) {
            self.local.remove(&instance);
        }
        self.epochs.remove(key);
        if let Some(retained) = &mut self.retained {
            retained.remove(key);
        }
    }

    pub fn retain(&mut self, keys: HashSet<String>) {
        let removed: Vec<_> = self
            .members
            .keys()
            .filter(|key| !keys.contains(*key))
            .cloned()
            .collect();
        removed.iter().for_each(|key| self.forget(key));
        self.retained = Some(keys.clone());
        self.send(&ProxyRequest::Retain(keys));
    }

    /// Fills the outbox of a new connection.
    pub fn replay(&mut self) {
        let mut requests = vec![ProxyRequest::Configure {
            version: VERSION,
            settings: self.settings.clone(),
        }];
        requests.extend(self.credentials.clone().map(ProxyRequest::Credentials));
        requests.push(match self.has_live_table {
            true => ProxyRequest::Table(self.table.snapshot()),
            false => ProxyRequest::SavedTable(self.table.snapshot()),
        });
        for member in self.members.values().cloned() {
            requests.push(ProxyRequest::Register { call: None, member });
        }
        for (&instance, &state) in &self.local {
            requests.push(ProxyRequest::LocalState { instance, state });
        }
        let mut outbox: Vec<u8> = requests.iter().flat_map(frame).collect();
        self.calls.retain(|_, (_, caller)| !caller.is_closed());
        outbox.extend(self.calls.values().flat_map(|(frame, _)| frame));
        self.outbox = Some(outbox);
        if let Some(retained) = &self.retained {
            let keys = retained
                .iter()
                .chain(self.members.keys())
                .cloned()
                .collect();
            self.send(&ProxyRequest::Retain(keys));
        }
    }
}
