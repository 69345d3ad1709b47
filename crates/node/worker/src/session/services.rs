//! The session's part in the service network: proxy reports, and the membership of jobs.

use std::collections::BTreeSet;
use std::sync::Arc;

use prism_protocol::{DataAnswer, DataRequest, ToControl};
use prism_proxy::{MemberRegistration, ProxyClient};
use prism_runtime::{RunObservation, ServiceLink};
use prism_services::{MemberIdentity, ProxyReport, VisitorAnswer, VisitorQuery};
use prism_spec::{InstanceSpec, JobSpec};
use prism_types::{JobId, Name, RunId, StopCause, TaskRef};
use tokio::sync::{mpsc, oneshot, watch};

use super::model_calls::METER_REQUEST;
use super::{Worker, WorkerShared};
use crate::membership::{self, MembershipError, ProxyWatch};
use crate::staging::StagingError;
use crate::staging::data_requester::LeaderRefusal;

/// Marks the request numbers of the proxy's questions. Staging has a queue of its own, in which
/// they would wait for image pulls.
const VISITOR_REQUEST: u64 = 1 << 63;

pub(super) enum ServiceEvent {
    ReportChanged,
    Visitor(u64, Box<VisitorQuery>),
    RouterLost(u64),
}

/// The sources of one session's [`ServiceEvent`]s.
pub(super) struct ServiceEvents {
    namespaces: watch::Receiver<BTreeSet<Name>>,
    reports: ProxyWatch<ProxyReport>,
    router: ProxyWatch<u64>,
    visitors: mpsc::Receiver<(u64, VisitorQuery)>,
}

impl ServiceEvents {
    /// Cancel safe.
    pub(super) async fn next(&mut self) -> ServiceEvent {
        tokio::select! {
            _ = self.namespaces.changed() => ServiceEvent::ReportChanged,
            Some(_) = self.reports.next() => ServiceEvent::ReportChanged,
            Some(count) = self.router.next() => ServiceEvent::RouterLost(count),
            Some((call, query)) = self.visitors.recv() => ServiceEvent::Visitor(call, Box::new(query)),
        }
    }
}

#[derive(Default)]
pub(super) struct RouterLosses {
    seen: u64,
    /// Tasks that ran during a loss. An adopted task stays here until its job's spec arrives.
    tasks: BTreeSet<TaskRef>,
}

pub(super) fn needs_table(spec: &InstanceSpec) -> bool {
    spec.is_service_member() || !spec.service.depends_on.is_empty()
}

/// Removes the members of an earlier daemon that have finished. Must precede all starts.
pub(super) fn retain_members(shared: &WorkerShared, observed: &[RunObservation]) {
    let Some(proxy) = &shared.membership.proxy else {
        return;
    };
    let mut owners = shared.table.select(|record| {
        (record.is_active() && record.spec.is_service_member()).then_some(record.id.0)
    });
    let running = observed.iter().filter(|run| run.exited.is_none());
    owners.extend(running.filter_map(|run| Some(run.id.as_task()?.job.0)));
    proxy.retain(owners.into_iter().flat_map(membership::member_keys));
}

/// The links of a job's tasks, and of their meters.
type JobLinks = (Option<ServiceLink>, Option<ServiceLink>);
type JoinResult = Result<JobLinks, MembershipError>;

/// A job's registration in progress, if the job uses the service network.
pub(super) struct PendingLink(Option<oneshot::Receiver<JoinResult>>);

impl PendingLink {
    pub(super) fn begin(shared: &WorkerShared, job: JobId, spec: &JobSpec) -> Self {
        if !spec.attached.uses_services() {
            return Self(None);
        }
        let member = MemberRegistration {
            key: job.0.to_string(),
            identity: MemberIdentity::of_job(
                spec.namespace.clone(),
                spec.attached.services.clone(),
            ),
            instance: None,
            address: None,
            external_dns: false,
            dns: Vec::new(),
            records_blocked: false,
        };
        let meter = membership::meter_of(&member, &spec.attached);
        let (membership, (reply, link)) = (Arc::clone(&shared.membership), oneshot::channel());
        prism_spawn::task(async move {
            let links = async {
                let meter = match meter {
                    Some(meter) => membership.join(meter, true).await?,
                    None => None,
                };
                JoinResult::Ok((membership.join(member, true).await?, meter))
            };
            drop(reply.send(links.await));
        });
        Self(Some(link))
    }

    /// Blocking.
    pub(super) fn wait(self) -> Result<JobLinks, StagingError> {
        let Some(link) = self.0 else {
            return Ok((None, None));
        };
        let link = link
            .blocking_recv()
            .map_err(|_| StagingError::ShuttingDown)?;
        link.map_err(StagingError::Services)
    }
}

impl Worker {
    /// Queues the first report of a session.
    pub(super) fn open_services(&mut self) -> ServiceEvents {
        let mut namespaces = self.shared.table.select(|record| {
            (record.is_active() && needs_table(&record.spec)).then(|| record.spec.namespace.clone())
        });
        let jobs = self
            .jobs
            .values()
            .filter(|spec| spec.attached.uses_services());
        namespaces.extend(jobs.map(|spec| spec.namespace.clone()));
        let membership = &self.shared.membership;
        membership
            .wanted
            .send_replace(BTreeSet::from_iter(namespaces));
        let events = ServiceEvents {
            namespaces: membership.wanted.subscribe(),
            reports: ProxyWatch(membership.proxy.as_ref().map(ProxyClient::reports)),
            router: membership.watch_router(self.losses.seen),
            visitors: membership
                .proxy
                .as_ref()
                .map_or_else(|| mpsc::channel(1).1, ProxyClient::visitor_queries),
        };
        self.report_services();
        self.reports.skip_empty_services();
        events
    }

    pub(super) fn on_service_event(&mut self, event: ServiceEvent) {
        match event {
            ServiceEvent::ReportChanged => self.report_services(),
            ServiceEvent::Visitor(call, query) => {
                self.reports.push(ToControl::Want(
                    call | VISITOR_REQUEST,
                    DataRequest::Visitor(query),
                ));
            }
            ServiceEvent::RouterLost(count) => {
                self.losses = RouterLosses {
                    seen: count,
                    tasks: self.queue.running().collect(),
                };
                self.stop_unlinked_tasks();
            }
        }
    }

    /// Passes the leader's response to the proxy, the meter hub or staging.
    pub(super) fn on_given(&mut self, number: u64, response: Result<DataAnswer, LeaderRefusal>) {
        if number & (VISITOR_REQUEST | METER_REQUEST) == METER_REQUEST {
            return self.meter_requests.on_response(number, response);
        }
        if number & VISITOR_REQUEST == 0 {
            return self.staging.on_response(number, response);
        }
        let answer = match response {
            Ok(DataAnswer::Visitor(answer)) => *answer,
            _ => VisitorAnswer::Unavailable,
        };
        if let Some(proxy) = &self.shared.membership.proxy {
            proxy.answer_visitor(number & !VISITOR_REQUEST, answer);
        }
    }

    fn report_services(&mut self) {
        let membership = &self.shared.membership;
        if let Some(proxy) = &membership.proxy {
            let mut report = proxy.reports().borrow().clone();
            report.namespaces = membership.wanted.borrow().iter().cloned().collect();
            self.reports.services(report);
        }
    }

    /// Stops the tasks that lost their links. They are reported as lost, so that they run again.
    pub(super) fn stop_unlinked_tasks(&mut self) {
        let mut runs = Vec::new();
        for task in std::mem::take(&mut self.losses.tasks) {
            match self.jobs.get(&task.job) {
                _ if !self.queue.is_running(task) => {}
                Some(spec) if !spec.attached.uses_services() => {}
                Some(_) => runs.push(RunId::task(task)),
                None => {
                    self.losses.tasks.insert(task);
                }
            }
        }
        self.kill_runs(
            runs,
            StopCause::Lost,
            "the node's service network was recreated",
        );
    }
}
