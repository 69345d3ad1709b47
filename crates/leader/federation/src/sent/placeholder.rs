//! The view of sent work that its cluster has never reported.

use prism_api::{RolloutView, StackView, WorkloadState, WorkloadView};
use prism_state::{SentKind, SentService};
use prism_types::{RolloutPhase, TimeMs};

use super::view::RemoteView;

pub(super) fn view(sent: &SentService) -> RemoteView {
    let created = TimeMs(sent.id.0.unix_ms());
    match sent.kind {
        SentKind::Workload => RemoteView::Workload(Box::new(workload(sent, created))),
        SentKind::Stack => RemoteView::Stack(Box::new(stack(sent, created))),
    }
}

fn workload(sent: &SentService, created: TimeMs) -> WorkloadView {
    WorkloadView {
        id: sent.id,
        name: sent.name.to_string(),
        namespace: sent.namespace.to_string(),
        status: WorkloadState::Pending,
        rollout: RolloutView {
            phase: RolloutPhase::Fetching,
            started: created,
            progressed: created,
            failure: None,
        },
        created,
        updated: created,
        cluster: None,
        unknown_since: None,
        required_rights: None,
        owner: None,
        owner_token: None,
        kind: String::new(),
        emulated: None,
        image: None,
        pinned_image: None,
        stopped: false,
        revision: 0,
        revision_id: None,
        stable_revision: None,
        version: 0,
        change_token: String::new(),
        replicas: 0,
        per_node: false,
        scale: None,
        ready: 0,
        up_to_date: 0,
        resources: Default::default(),
        address: None,
        dns_name: None,
        published: Vec::new(),
        routes: Vec::new(),
        asleep: false,
        waiting: None,
        stack: None,
        service: None,
        stale_secrets: Vec::new(),
        labels: Default::default(),
        reason: None,
        cause: None,
        message: None,
        spec: None,
        instances_total: 0,
        instances: Vec::new(),
        set_aside: None,
    }
}

fn stack(sent: &SentService, created: TimeMs) -> StackView {
    StackView {
        name: sent.name.to_string(),
        namespace: sent.namespace.to_string(),
        status: WorkloadState::Pending,
        created,
        updated: created,
        cluster: None,
        unknown_since: None,
        engine: Default::default(),
        settled: false,
        message: None,
        version: 0,
        revision_id: None,
        change_token: String::new(),
        git: None,
        origin: None,
        directory: None,
        unapplied: None,
        deploying: false,
        last_error: None,
        author: None,
        labels: Default::default(),
        services_ready: 0,
        services: Vec::new(),
    }
}
