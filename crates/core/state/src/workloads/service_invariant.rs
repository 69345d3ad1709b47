//! Invariants of addresses, published ports, apps and stacks.

use crate::State;

impl State {
    pub(crate) fn check_services(&self) -> Result<(), String> {
        let of_instances = self.instances().filter_map(|i| i.address);
        let mut addresses: Vec<_> = self
            .workloads()
            .filter_map(|w| w.address)
            .chain(of_instances)
            .collect();
        addresses.sort_unstable();
        if !addresses.iter().eq(&self.index.workloads.addresses) {
            return Err("a service address is used twice or wrongly indexed".to_owned());
        }
        for workload in self.workloads() {
            let allocated = workload
                .published
                .iter()
                .filter(|port| port.outside.port() != 0);
            if allocated.count() != workload.policy.publish.len() {
                return Err(format!(
                    "{}: a published port is not allocated",
                    workload.id
                ));
            }
        }
        for app in self.apps() {
            let members = self.app_workloads(app);
            if members.len() != app.workloads.len() || members.iter().all(|it| it.name != app.name)
            {
                return Err(format!("app {} lacks one of its workloads", app.name));
            }
        }
        for stack in self.stacks() {
            for (service, id) in &stack.services {
                let workload = self.workload(*id).filter(|w| w.deleting == stack.deleting);
                if workload.and_then(|w| self.stack_of(w)) != Some(stack) {
                    return Err(format!(
                        "stack {} and its service {service} disagree",
                        stack.name
                    ));
                }
            }
        }
        Ok(())
    }
}
