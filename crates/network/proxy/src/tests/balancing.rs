use std::cell::Cell;
use std::io;
use std::time::Duration;

use futures::FutureExt;
use tokio::time::timeout;

use super::*;
use crate::limits::SharedQuota;
use crate::upstream::{ServiceTarget, TrafficOrigin, UpstreamError};

#[tokio::test]
async fn healthy_instances_share_the_traffic_evenly() {
    let upstreams = upstreams([web(|_| ()), ready(1), ready(2), ready(3)]);
    upstreams.set_local(instance(2), EndpointState::Starting);
    for number in [1, 3, 1, 3, 1, 3] {
        assert_eq!(
            upstreams.pick(WEB).await.unwrap().instance(),
            instance(number)
        );
    }
}

#[tokio::test]
async fn a_request_for_a_sleeping_service_is_reported_and_held() {
    let upstreams = upstreams([web(|web| web.asleep = true)]);
    let _request = upstreams.begin_request(WEB);
    let mut held = Box::pin(upstreams.pick(WEB));
    assert!((&mut held).now_or_never().is_none());
    assert!(upstreams.report_due().notified().now_or_never().is_some());
    assert_eq!(upstreams.take_load()[0].open, 1);
    upstreams.apply(update([ready(1)]));
    assert!(held.await.is_ok());
}

#[tokio::test]
async fn a_stopped_service_refuses_at_once() {
    let upstreams = upstreams([web(|web| web.stopped = true)]);
    assert!(matches!(
        upstreams.pick(WEB).await,
        Err(UpstreamError::Stopped)
    ));
}

#[tokio::test]
async fn a_table_reset_disturbs_only_removed_endpoints() {
    let upstreams = upstreams([web(|_| ()), ready(1), ready(2)]);
    let [kept, removed] = [1, 2].map(|number| upstreams.endpoint(instance(number)).unwrap());
    upstreams.apply(TableUpdate {
        reset: true,
        changes: vec![web(|_| ()), ready(1)],
    });
    assert!(!kept.is_draining() && removed.is_draining());
}

#[test]
fn a_request_between_two_reports_counts_once() {
    let upstreams = upstreams([web(|web| web.counts_requests = true)]);
    drop(upstreams.begin_request(WEB));
    assert!(upstreams.take_load()[0].active);
    assert!(upstreams.take_load().is_empty());
}

#[test]
fn a_client_at_its_limit_leaves_room_for_others() {
    let quota = SharedQuota::new(8);
    let acquire = |client: &str| quota.acquire((WEB_ADDRESS, 80).into(), client.parse().ok());
    let first = acquire("2001:db8::1");
    assert!(acquire("2001:db8::2").is_none());
    assert!(acquire("192.0.2.1").is_some());
    drop(first);
    assert!(acquire("2001:db8::2").is_some());
}

#[tokio::test]
async fn a_request_that_connects_wakes_those_that_were_refused() {
    let upstreams = upstreams([web(|_| ()), ready(1)]);
    let target = ServiceTarget {
        service: WEB,
        port: 80,
        origin: TrafficOrigin::Route,
    };
    let is_open = Cell::new(false);
    let attempt = |_| {
        let refused = || io::Error::from(io::ErrorKind::ConnectionRefused);
        std::future::ready(is_open.get().then_some(()).ok_or_else(refused))
    };
    let [mut scout, mut other] = [(); 2].map(|()| Box::pin(upstreams.balance(target, attempt)));
    assert!((&mut scout).now_or_never().is_none());
    // The second request pauses much longer than the first once it has waited for a while.
    let refused = timeout(Duration::from_millis(400), &mut other).await;
    assert!(refused.is_err());
    is_open.set(true);
    assert!(scout.await.is_ok());
    assert!(other.now_or_never().is_some_and(|it| it.is_ok()));
}
