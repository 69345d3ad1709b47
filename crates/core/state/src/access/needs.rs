//! Finds the rights and grants that a spec needs, and checks them.

use prism_spec::{
    Attachments, InstanceSpec, IsolationSpec, JobSpec, KindSpec, VolumeSpec, WorkloadPolicy,
    WorkloadSpec,
};
use prism_types::{Name, PublishedPort, Reason, Rejection, Right, Rights};

use super::grants::ServedAddress;
use crate::State;

/// The refusal for a token without `right`. `why` is a clause that describes the access.
pub fn missing_right(right: Right, why: &str) -> Rejection {
    let message =
        format!("{why}; this needs a token created with `prismctl token create --allow {right}`");
    Rejection::new(Reason::Forbidden, message)
}

#[derive(Debug)]
struct AccessNeed<'a> {
    right: Right,
    field: &'static str,
    why: String,
    /// A grant of this address replaces the right.
    address: Option<ServedAddress<'a>>,
}

/// The access needed to start some work, or to run a command in it.
#[derive(Debug)]
pub struct AccessNeeds<'a> {
    namespace: &'a Name,
    needs: Vec<AccessNeed<'a>>,
}

impl<'a> AccessNeeds<'a> {
    fn new(namespace: &'a Name) -> Self {
        Self {
            namespace,
            needs: Vec::new(),
        }
    }

    /// The needs of a job or sweep.
    pub fn of_job(spec: &'a JobSpec) -> Self {
        Self::of_parts(
            &spec.namespace,
            spec.isolation,
            &spec.volumes,
            &spec.attached,
        )
    }

    /// The needs of the settings that all kinds of work share.
    pub fn of_parts(
        namespace: &'a Name,
        isolation: IsolationSpec,
        paths: &[VolumeSpec],
        attached: &Attachments,
    ) -> Self {
        let mut needs = Self::new(namespace);
        if !isolation.is_isolated() {
            needs.add(Right::Unsandboxed, "isolation", "`isolation: none`");
        }
        needs.with_attachments(paths, attached)
    }

    /// The needs of a new sandbox, an agent or one instance of a workload.
    pub fn of_instance(spec: &'a InstanceSpec) -> Self {
        let mut needs = Self::new(&spec.namespace);
        if let Some(setting) = spec.privileged_setting() {
            let field = match (spec.is_privileged(), spec.options.cap_add.is_empty()) {
                (true, _) => "privileged",
                (false, false) => "cap_add",
                (false, true) => "kind",
            };
            needs.add(Right::Privileged, field, setting);
        }
        if matches!(spec.kind, KindSpec::Docker(_)) {
            needs.add(Right::Docker, "kind", "`kind: docker`");
        }
        for (right, field, setting) in spec.vm().into_iter().flat_map(|vm| vm.host_access()) {
            needs.add(right, field, setting);
        }
        needs.with_attachments(&[], &spec.attached)
    }

    /// The needs of starting, forking or entering an existing sandbox. Its network rules and ports
    /// are shared with its namespace, but its host paths are not.
    pub fn of_sandbox_use(spec: &'a InstanceSpec) -> Self {
        let mut all = Self::of_instance(spec);
        all.needs
            .retain(|need| !matches!(need.right, Right::PrivateNetwork | Right::Publish));
        all
    }

    /// The needs of a workload, including its ports and routes.
    pub fn of_workload(spec: &'a WorkloadSpec) -> Self {
        Self::of_instance(&spec.instance).with_policy(&spec.policy)
    }

    /// Adds the needs of a workload's ports and routes.
    #[must_use]
    pub fn with_policy(mut self, policy: &'a WorkloadPolicy) -> Self {
        self.add_ports(&policy.publish);
        for route in &policy.routes {
            self.add_address(Right::Routes, ServedAddress::Host(&route.host));
        }
        self
    }

    fn with_attachments(mut self, paths: &[VolumeSpec], attached: &Attachments) -> Self {
        if !paths.is_empty() || !attached.paths.is_empty() {
            self.add(Right::HostPaths, "volumes", "a host path in `volumes`");
        }
        if let Some(rule) = attached.network.iter().find(|rule| rule.allows_private()) {
            let why = format!("network: {rule} gives access to the node's private network");
            self.needs.push(AccessNeed {
                right: Right::PrivateNetwork,
                field: "network",
                why,
                address: None,
            });
        }
        if let Some(api) = attached.model_apis.iter().find(|api| api.is_private()) {
            let url = api.base_url();
            self.needs.push(AccessNeed {
                right: Right::PrivateNetwork,
                field: "model_apis",
                why: format!("model_apis: {url} gives access to the node's private network"),
                address: None,
            });
        }
        self.add_ports(&attached.publish);
        self
    }

    fn add(&mut self, right: Right, field: &'static str, setting: &str) {
        let why = format!("{setting} gives access to the node");
        self.needs.push(AccessNeed {
            right,
            field,
            why,
            address: None,
        });
    }

    fn add_ports(&mut self, ports: &[PublishedPort]) {
        for port in ports {
            self.add_address(Right::Publish, ServedAddress::Port(port.outside.port()));
        }
    }

    fn add_address(&mut self, right: Right, address: ServedAddress<'a>) {
        let field = right.as_str();
        let why = format!("`{field}` uses {address}");
        self.needs.push(AccessNeed {
            right,
            field,
            why,
            address: Some(address),
        });
    }

    /// The rights needed in a namespace without grants.
    pub fn rights(&self) -> Rights {
        self.needs.iter().map(|need| need.right).collect()
    }

    /// The rights that the namespace's grants do not replace, or `None` if there are none.
    pub fn ungranted(&self, state: &State) -> Option<Vec<Right>> {
        let grants = state.namespace(self.namespace).map(|it| &it.grants);
        let open = self.needs.iter().filter(|need| {
            (need.address.zip(grants)).is_none_or(|(address, grants)| !grants.covers(address))
        });
        let rights: Rights = open.map(|need| need.right).collect();
        (!rights.is_empty()).then(|| rights.iter().collect())
    }

    /// Checks that `held` and the namespace's grants meet every need.
    pub fn check(&self, state: &State, held: Rights) -> Result<(), Rejection> {
        self.check_fields(state, held).map_err(|(_, why)| why)
    }

    /// Like [`Self::check`], and also returns the refused field.
    pub fn check_fields(
        &self,
        state: &State,
        held: Rights,
    ) -> Result<(), (&'static str, Rejection)> {
        if held.is_all() {
            return Ok(());
        }
        let refused = self
            .needs
            .iter()
            .find_map(|need| Some((need.field, self.refusal(state, held, need)?)));
        refused.map_or(Ok(()), Err)
    }

    fn refusal(&self, state: &State, held: Rights, need: &AccessNeed<'_>) -> Option<Rejection> {
        let (namespace, why) = (self.namespace, &need.why);
        let missing = (!held.contains(need.right)).then(|| missing_right(need.right, why));
        let Some(address) = need.address else {
            return missing;
        };
        if matches!(address, ServedAddress::Port(port @ 1..) if state.is_reserved_port(port)) {
            let message = format!(
                "{why}, which Prism reserves for routes, its API or cluster traffic; use another port, a route, or a token created with `--allow-plain`"
            );
            return Some(Rejection::new(Reason::Forbidden, message));
        }
        if state
            .namespace(namespace)
            .is_some_and(|it| it.grants.covers(address))
        {
            return None;
        }
        // The caller may not be allowed to know the other namespace's name.
        if state.is_granted_elsewhere(namespace, address) {
            let message = format!(
                "{why}, which is granted to another namespace; `prismctl namespace ls` shows your grants"
            );
            return Some(Rejection::new(Reason::Forbidden, message));
        }
        let flag = match address {
            ServedAddress::Host(host) => format!("--host '{host}'"),
            ServedAddress::Port(0) => "--port FIRST-LAST".to_owned(),
            ServedAddress::Port(port) => format!("--port {port}"),
        };
        let message = format!(
            "{}, or an administrator can run `prismctl namespace grant {namespace} {flag}`",
            missing?.message
        );
        Some(Rejection::new(Reason::Forbidden, message))
    }
}
