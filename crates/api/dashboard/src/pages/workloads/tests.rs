//! Tests the workload tables with sample API responses.

use prism_api::{
    Described, InstanceView, Op, Page, PublishedPortView, ReplicaState, RevisionView, Role,
    RolloutFailureView, RouteView, WorkloadSource, WorkloadState, WorkloadView,
};
use prism_types::Health;

use super::{ManagedWorkload, address, cells, failure, history, instances, list, show};
use crate::PageContext;

fn workload() -> WorkloadView {
    WorkloadView {
        name: "web".to_owned(),
        namespace: "shop".to_owned(),
        message: None,
        status: WorkloadState::Running,
        stopped: false,
        per_node: false,
        waiting: None,
        cluster: None,
        stack: None,
        required_rights: None,
        instances: Vec::new(),
        ..WorkloadView::sample()
    }
}

fn managed(view: WorkloadView) -> ManagedWorkload {
    ManagedWorkload {
        view,
        source: WorkloadSource::default(),
    }
}

fn page_of<T>(item: T) -> Page<T> {
    Page {
        items: vec![item],
        next: None,
    }
}

fn context() -> PageContext {
    PageContext::for_test("/ui/workloads")
}

#[test]
fn links_carry_the_base_path_and_the_workloads_namespace() {
    let html = list::table(&context(), page_of(workload())).to_string();
    assert!(
        html.contains("/prism/ui/workloads/web?namespace=shop"),
        "{html}"
    );
}

#[test]
fn the_list_shows_a_failed_rollout_as_text() {
    let mut workload = workload();
    workload.rollout.failure = Some(RolloutFailureView {
        revision: 7,
        message: "<script>".to_owned(),
        ..RolloutFailureView::sample()
    });
    let html = list::table(&context(), page_of(workload)).to_string();
    assert!(
        html.contains("Revision 7 failed") && !html.contains("<script>"),
        "{html}"
    );
}

#[test]
fn a_disconnected_instance_is_not_healthy_and_has_no_terminal() {
    for (status, expected) in [
        (ReplicaState::Running, true),
        (ReplicaState::Disconnected, false),
    ] {
        let instance = InstanceView {
            status,
            health: Health::Healthy,
            ..InstanceView::sample()
        };
        let html = instances::table(&context(), &workload(), page_of(instance)).to_string();
        assert_eq!(html.contains("Healthy"), expected);
        assert_eq!(html.contains("/terminal"), expected);
    }
}

#[test]
fn only_other_revisions_offer_a_rollback() {
    for current in [true, false] {
        let revision = RevisionView {
            current,
            ..RevisionView::sample()
        };
        let html = history::table(&context(), &managed(workload()), &[revision]).to_string();
        assert_eq!(html.contains("/rollback"), !current);
    }
}

#[test]
fn only_operations_that_the_api_accepts_are_offered() {
    let offered = |cx: &PageContext, change: fn(&mut ManagedWorkload)| {
        let mut workload = managed(workload());
        change(&mut workload);
        let ops = [
            Op::WorkloadEdit,
            Op::WorkloadRestart,
            Op::WorkloadStop,
            Op::WorkloadDelete,
        ];
        ops.map(|op| u8::from(workload.allows(cx, op)))
    };
    let cx = context();
    assert_eq!(offered(&cx, |_| {}), [1, 1, 1, 1]);
    assert_eq!(
        offered(&cx, |it| it.view.stack = Some("shop".into())),
        [1, 1, 1, 0]
    );
    assert_eq!(
        offered(&cx, |it| it.view.cluster = Some("far".into())),
        [0, 0, 0, 1]
    );
    assert_eq!(
        offered(&cx, |it| it.source.rights_refusal = Some("no".into())),
        [0, 0, 1, 1]
    );
    assert_eq!(
        offered(&cx, |it| it.source.edit_refusal = Some("no".into())),
        [0, 1, 1, 1]
    );
    assert_eq!(
        offered(&cx, |it| it.view.status = WorkloadState::Deleting),
        [0; 4]
    );
    assert_eq!(offered(&context().with_role(Role::Viewer), |_| {}), [0; 4]);
}

#[test]
fn a_route_links_to_the_listener_of_its_scheme() {
    let link = |tls: &str, ports: [u16; 2]| {
        let route = RouteView {
            host: "a.example".to_owned(),
            path: "/".to_owned(),
            tls: tls.to_owned(),
            node_ports: Some(ports.to_vec()),
            ..RouteView::sample()
        };
        address::route(&route).to_string()
    };
    assert!(link("auto", [80, 443]).contains(r#"href="https://a.example""#));
    assert!(link("off", [8443, 8080]).contains(r#"href="http://a.example:8080""#));
}

#[test]
fn a_port_is_a_link_only_if_the_browser_can_reach_it() {
    let cell = |address: &str, public| {
        let port = PublishedPortView {
            address: address.to_owned(),
            node_port: 30_000,
            port: 8000,
            protocol: "tcp".to_owned(),
            public,
            ..PublishedPortView::sample()
        };
        address::port(&context(), &workload(), &port).to_string()
    };
    assert!(cell("0.0.0.0", true).contains(r#"href="http://prism.example:30000""#));
    assert!(!cell("127.0.0.1", false).contains("href"));
}

#[test]
fn placement_is_explained_only_while_something_waits() {
    let mut workload = workload();
    assert!(!show::is_waiting(&workload));
    workload.instances.push(InstanceView {
        status: ReplicaState::Pending,
        ..InstanceView::sample()
    });
    assert!(show::is_waiting(&workload));
}

#[test]
fn a_log_line_loses_its_colours_and_overwritten_text() {
    assert_eq!(
        failure::plain_line("10%\r\x1b[1;31merror\x1b[0m: no\r\n"),
        "error: no"
    );
}

#[test]
fn long_messages_are_cut_between_characters() {
    assert_eq!(
        cells::excerpt(&"é".repeat(301)),
        format!("{}…", "é".repeat(300))
    );
}
