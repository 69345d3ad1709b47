//! Lists the replicas that are set aside, so that a client can wait for their search and report it.

use prism_types::{InstanceId, Name, NodeId, NodeState};

use crate::{InstanceRecord, State, WorkloadRecord};

/// A replica that an app no longer uses, and that has or may have a database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetAsideReplica {
    /// The replica.
    pub id: InstanceId,
    /// The name of its workload.
    pub workload: Name,
    /// Names the database and the way to keep it. `None` until its node has answered.
    pub finding: Option<String>,
}

impl State {
    /// The replicas of a workload that are set aside. For an app's main workload, this includes
    /// the processes that the app no longer has.
    pub fn set_aside_by(&self, workload: &WorkloadRecord) -> Vec<SetAsideReplica> {
        let dropped = self
            .app_led_by(workload)
            .into_iter()
            .flat_map(|_| self.dropped_processes(workload));
        let workloads = [workload].into_iter().chain(dropped);
        let instances = workloads.flat_map(|it| self.instances_of(it.id));
        instances.filter_map(|it| self.set_aside(it)).collect()
    }

    /// The replicas that are set aside on a node.
    pub fn set_aside_on(&self, node: NodeId) -> Vec<SetAsideReplica> {
        let instances = self.protected_on(node);
        instances.filter_map(|it| self.set_aside(it)).collect()
    }

    /// The app's record forgets a process at once, so only its name leads to it.
    fn dropped_processes<'a>(
        &'a self,
        main: &'a WorkloadRecord,
    ) -> impl Iterator<Item = &'a WorkloadRecord> {
        let prefix = format!("{}-", main.name);
        let names = self.index.workloads.by_name.range(&main.name..);
        names
            .skip(1)
            .take_while(move |(name, _)| name.as_str().starts_with(&prefix))
            .filter_map(|(_, ids)| self.workload(*ids.get(&main.namespace)?))
            .filter(|it| it.is_dropped)
    }

    /// Leaves out a replica whose node cannot answer, because a wait for it would not end.
    fn set_aside(&self, instance: &InstanceRecord) -> Option<SetAsideReplica> {
        let workload = self.workload_of(instance)?;
        let is_unused = instance.is_set_aside || workload.is_dropped;
        if !is_unused || !self.needs_consent_to_delete(instance) {
            return None;
        }
        let node = self.protected(instance)?.1;
        let finding = match instance.is_set_aside && instance.has_known_database() {
            true => Some(self.describe_holds(workload, [instance].into_iter())?),
            false if node.state != NodeState::Offline && node.supports_own_files() => None,
            false => return None,
        };
        Some(SetAsideReplica {
            id: instance.id,
            workload: workload.name.clone(),
            finding,
        })
    }
}
