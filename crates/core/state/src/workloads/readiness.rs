//! Works out which ports a replica must open, and which pages it must answer, before it is ready.

use std::collections::BTreeSet;

use prism_services::DeclaredPorts;
use prism_types::{DesiredState, ExpectedPage, InstanceRole, Millis, PortCheck};

use crate::{InstanceRecord, RevisionRecord, State, WorkloadRecord};

/// The data format of the first release whose workers scan ports.
const PORT_SCAN_FORMAT: u32 = 4;
/// The data format of the first release whose workers request pages.
const PAGE_FORMAT: u32 = 5;

fn declared_ports(workload: &WorkloadRecord, revision: &RevisionRecord) -> DeclaredPorts {
    let (service, earlier) = (&revision.spec.service, &revision.exposure);
    match revision.number == workload.revision {
        true => DeclaredPorts::new(service, &workload.published, &workload.policy.routes),
        false => DeclaredPorts::new(service, &earlier.published, &earlier.routes),
    }
}

/// At most a quarter of the time that the deadline leaves, so that a silent port fails no rollout.
fn brief_wait(workload: &WorkloadRecord) -> Millis {
    let update = &workload.policy.update;
    Millis(update.deadline.0.saturating_sub(update.min_healthy.0) / 4).min(PortCheck::BRIEF_WAIT)
}

impl State {
    /// The check for a new instance, if it has ports or pages to wait for.
    pub fn port_check(&self, instance: &InstanceRecord) -> Option<PortCheck> {
        let (workload, _) = self.serving_replica(instance)?;
        let pages = self.expected_pages(instance).unwrap_or_default();
        let without_ports = || {
            (!pages.is_empty()).then(|| PortCheck {
                brief_wait: brief_wait(workload),
                strict: true,
                ..PortCheck::default()
            })
        };
        let check = self.awaited_ports(instance).or_else(without_ports)?;
        Some(PortCheck { pages, ..check })
    }

    /// Only a revision that has never completed a rollout is compared with the stable one.
    fn expected_pages(&self, instance: &InstanceRecord) -> Option<Vec<ExpectedPage>> {
        let (workload, own) = self.serving_replica(instance)?;
        let stable = self.revision(workload.id, workload.stable_revision?)?;
        let applies = !own.completed
            && own.number == workload.revision
            && own.number != stable.number
            && !self.is_worker_before(PAGE_FORMAT, instance);
        applies.then(|| super::pages::expected(workload, own, stable))
    }

    fn awaited_ports(&self, instance: &InstanceRecord) -> Option<PortCheck> {
        let (workload, own) = self.unchecked_replica(instance)?;
        // A revision that has worked before is compared with itself.
        let stable = workload.stable_revision.filter(|_| !own.completed);
        let base = stable
            .and_then(|number| self.revision(workload.id, number))
            .unwrap_or(own);
        let (declared, before) = (
            declared_ports(workload, own),
            declared_ports(workload, base).all,
        );
        let (served, added) = (&base.open_ports, &declared.all - &before);
        let undeclared = served - &declared.all;
        let withdrawn = &undeclared & &before;
        let mut check = PortCheck {
            required: served & &declared.all,
            expected: match served.is_empty() || !base.completed {
                true => declared.all,
                false => added.clone(),
            },
            published: declared.published,
            brief_wait: brief_wait(workload),
            strict: base.number != own.number,
            ..PortCheck::default()
        };
        let opts_out = own
            .spec
            .program()
            .is_some_and(|program| program.ignore_image_health);
        if own.spec.service.all_ports && !opts_out {
            check.inherited = &undeclared - &before;
            // Other services may still use a port that is no longer published.
            if added.is_empty() {
                check.expected.extend(&withdrawn);
            }
        }
        if !withdrawn.is_empty() {
            check.moved_to = added;
        }
        let has_ports = check.ports().next().is_some();
        has_ports.then_some(check)
    }

    /// The declared ports on which a ready replica without a health check does not listen.
    pub fn silent_ports(&self, instance: &InstanceRecord) -> BTreeSet<u16> {
        let ports = instance
            .ports
            .as_ref()
            .filter(|ports| instance.is_ready() && !ports.closed.is_empty());
        let silent = ports.and_then(|ports| {
            let (workload, revision) = self.unchecked_replica(instance)?;
            Some(&ports.closed & &declared_ports(workload, revision).all)
        });
        silent.unwrap_or_default()
    }

    /// Whether the instance's node runs a release that does not scan ports.
    pub fn is_on_older_worker(&self, instance: &InstanceRecord) -> bool {
        self.is_worker_before(PORT_SCAN_FORMAT, instance)
    }

    fn is_worker_before(&self, format: u32, instance: &InstanceRecord) -> bool {
        let node = instance.node.and_then(|id| self.node(id));
        node.is_some_and(|node| (1..format).contains(&node.record.facts.data_format))
    }

    fn unchecked_replica(
        &self,
        instance: &InstanceRecord,
    ) -> Option<(&WorkloadRecord, &RevisionRecord)> {
        self.serving_replica(instance)
            .filter(|_| instance.spec.health_check().is_none())
    }

    fn serving_replica(
        &self,
        instance: &InstanceRecord,
    ) -> Option<(&WorkloadRecord, &RevisionRecord)> {
        let (id, number) = instance.parent.revision_key()?;
        let applies = instance.role == InstanceRole::Replica
            && instance.desired == DesiredState::Running
            && instance.spec.is_service_member()
            && !self.is_one_shot(instance);
        self.workload(id)
            .zip(self.revision(id, number))
            .filter(|_| applies)
    }
}
