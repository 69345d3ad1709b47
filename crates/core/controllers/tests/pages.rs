//! Tests which pages a new instance must answer.

use prism_types::{PageAccess, PageAnswer, PageRequest, PageResult, PortStatus, RolloutPhase};

use crate::cluster::*;

const ROUTE: &str = "routes: [{host: a.test, port: 80, tls: off}]";

/// Begins an update from an instance that gave these answers, one after another, for `a.test`.
fn updating(old: &str, statuses: &[u16], new: &str) -> TestCluster {
    let request = PageRequest {
        access: PageAccess::Http,
        host: "a.test".to_owned(),
        is_host_guessed: false,
        path: "/".to_owned(),
        port: 80,
        proxy_protocol: false,
    };
    let mut cluster = TestCluster::running(&[8], spec_with("a", old));
    for status in statuses {
        let page = PageResult {
            request: request.clone(),
            answer: PageAnswer::Status(*status),
        };
        let scan = PortStatus {
            open: [80].into(),
            pages: vec![page],
            ..PortStatus::default()
        };
        cluster.report_scan(cluster.ready_ids()[0], scan);
    }
    cluster.apply(spec_with("hang", new));
    cluster.steps(8);
    cluster
}

fn expected(cluster: &TestCluster) -> Vec<String> {
    let check = cluster.state.port_check(cluster.active().last().unwrap());
    let pages = check.unwrap_or_default().pages.into_iter();
    Vec::from_iter(pages.map(|page| format!("{} {}", page.request, page.status)))
}

#[test]
fn the_best_answer_of_a_stopped_instance_is_still_expected() {
    let fields = format!("{ROUTE}\nupdate: {{order: stop-first}}");
    let cluster = updating(&fields, &[503, 200, 500], &fields);
    assert_eq!(expected(&cluster), ["GET http://a.test/ 200"]);
}

#[test]
fn a_new_host_is_compared_with_the_old_one() {
    let cluster = updating(ROUTE, &[200], &ROUTE.replace("a.test", "b.test"));
    assert_eq!(expected(&cluster), ["GET http://b.test/ 200"]);
}

#[test]
fn only_health_none_turns_the_pages_off() {
    for (health, count) in [("{tcp: 80}", 1), ("none", 0)] {
        let cluster = updating(ROUTE, &[200], &format!("{ROUTE}\nhealth: {health}"));
        assert_eq!(expected(&cluster).len(), count, "{health}");
    }
}

#[test]
fn a_rollback_expects_no_page() {
    let new = format!("{ROUTE}\nupdate: {{order: stop-first, deadline: 9s}}");
    let mut cluster = updating(ROUTE, &[200], &new);
    cluster.settle();
    assert_eq!(cluster.phase(), RolloutPhase::RolledBack);
    assert!(expected(&cluster).is_empty());
}
