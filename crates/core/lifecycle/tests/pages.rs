//! Readiness by the answers to visitors' requests.

use prism_lifecycle::{Input, PortScan, SavedInstance};
use prism_services::EndpointState;
use prism_types::PageAnswer::{NoResponse, Status};
use prism_types::{
    DesiredState, ExpectedPage, Health, PageAccess, PageAnswer, PageRequest, PortCheck, PortStatus,
};

use crate::node::{ID, TestNode, workload};

fn request() -> PageRequest {
    PageRequest {
        access: PageAccess::Https,
        host: "web.test".to_owned(),
        is_host_guessed: false,
        path: "/".to_owned(),
        port: 80,
        proxy_protocol: false,
    }
}

/// A new revision's instance. `stable` is the status that the stable revision returned, if any.
fn started(fields: &str, stable: Option<u16>) -> TestNode {
    let request = request();
    let mut node = TestNode::new(workload(fields));
    node.port_check = Some(Box::new(PortCheck {
        required: [80].into(),
        brief_wait: PortCheck::BRIEF_WAIT,
        strict: true,
        pages: Vec::from_iter(stable.map(|status| ExpectedPage { request, status })),
        ..PortCheck::default()
    }));
    node.apply(1, DesiredState::Running);
    node
}

fn record(node: &TestNode) -> SavedInstance {
    node.journal.clone().unwrap()
}

fn is_ready(node: &TestNode) -> bool {
    record(node).endpoint_state() == EndpointState::Ready
}

/// Waits for the next timer and answers as a worker would. Returns whether the page was requested.
fn serve(node: &mut TestNode, answer: PageAnswer) -> bool {
    node.wake();
    let (Some(token), record) = (node.scan.take(), record(node)) else {
        return false;
    };
    let mut pages = record.pages(vec![request()]);
    let is_requested = record.needs_answer(&pages[0]);
    if is_requested {
        pages[0].answer = answer;
    }
    let scan = PortScan::Found(PortStatus {
        open: [80].into(),
        pages,
        ..PortStatus::default()
    });
    node.step(Input::PortsScanned {
        id: ID,
        token,
        scan,
    });
    is_requested
}

/// Serves until the run is ready or unhealthy, and returns the elapsed whole seconds.
fn settle(node: &mut TestNode, answer_at: impl Fn(u64) -> PageAnswer) -> u64 {
    for _ in 0..500 {
        if node.status().health != Health::Starting {
            break;
        }
        node.answer_probe(true);
        serve(node, answer_at(node.now.boot.0 / 1_000));
    }
    node.now.boot.0 / 1_000
}

#[test]
fn a_good_answer_adds_no_wait() {
    let mut node = started("", Some(200));
    settle(&mut node, |_| Status(302));
    assert!(is_ready(&node) && node.now.boot.0 < 25);
}

#[test]
fn a_worse_answer_fails_the_run_in_bounded_time() {
    for (answer, seconds) in [
        (Status(500), 10),
        (Status(400), 10),
        (Status(503), 30),
        (NoResponse, 30),
    ] {
        let mut node = started("", Some(200));
        assert_eq!(settle(&mut node, |_| answer), seconds, "{answer:?}");
        assert_eq!(node.status().health, Health::Unhealthy);
        assert!(node.reports.iter().all(|it| !it.health.is_ready()));
    }
}

#[test]
fn the_failure_names_the_request_and_both_statuses() {
    let mut node = started("", Some(200));
    settle(&mut node, |_| Status(500));
    assert!(node.status().health_detail.starts_with(
        "GET https://web.test/ returned status 500, but the stable revision returned 200;"
    ));
}

#[test]
fn an_answer_that_may_be_intended_passes() {
    for (stable, new) in [(500, 503), (200, 401), (200, 404), (400, 400)] {
        let mut node = started("", Some(stable));
        settle(&mut node, |_| Status(new));
        assert!(is_ready(&node), "{stable} to {new}");
    }
}

#[test]
fn a_slow_starter_passes() {
    let mut node = started("", Some(200));
    settle(&mut node, |second| {
        Status(if second < 20 { 503 } else { 200 })
    });
    assert!(is_ready(&node));
}

#[test]
fn a_passing_health_check_does_not_replace_the_page() {
    for (status, health) in [(200, Health::Healthy), (500, Health::Unhealthy)] {
        let mut node = started("health: {tcp: 80}", Some(200));
        settle(&mut node, |_| Status(status));
        assert_eq!(node.status().health, health);
    }
}

#[test]
fn no_page_is_requested_before_the_health_check_passes() {
    let mut node = started("health: {tcp: 80, start_period: 5m}", Some(200));
    while node.now.boot.0 < 60_000 {
        node.answer_probe(false);
        assert!(!serve(&mut node, Status(503)));
    }
    settle(&mut node, |_| Status(200));
    assert!(is_ready(&node));
}

#[test]
fn a_daemon_restart_does_not_skip_the_page() {
    let mut node = started("", Some(200));
    while !serve(&mut node, Status(500)) {}
    node.restart_daemon();
    settle(&mut node, |_| Status(500));
    assert_eq!(node.status().health, Health::Unhealthy);
}

#[test]
fn a_run_after_a_crash_is_not_held_back() {
    let mut node = started("", Some(200));
    settle(&mut node, |_| Status(200));
    node.exit(1);
    node.wait(100);
    node.settle();
    settle(&mut node, |_| Status(500));
    assert!(is_ready(&node));
}

#[test]
fn a_ready_run_is_asked_only_until_it_answers() {
    for (answer, count) in [(Status(404), 1), (PageAnswer::NotHttp, 1), (Status(503), 9)] {
        let mut node = started("", None);
        let requests = (0..10).filter(|_| serve(&mut node, answer)).count();
        assert!(is_ready(&node));
        assert_eq!(requests, count, "{answer:?}");
    }
}
