//! Tests of the `namespace` module.

use prism_state::{Quota, Usage};
use prism_types::{MilliCpu, Resources};

#[test]
fn a_quota_shows_each_limit_under_its_own_name() {
    let quota = Quota {
        instances: Some(3),
        sandboxes: Some(5),
        ..Quota::default()
    };
    assert_eq!(quota.to_string(), "instances 3, sandboxes 5");
}

#[test]
fn a_quota_reports_its_headroom_and_exhausted_limits() {
    let quota = Quota {
        cpu: Some(MilliCpu(4000)),
        instances: Some(3),
        ..Quota::default()
    };
    let need = Resources {
        cpu: MilliCpu(2000),
        ..Resources::default()
    };
    let mut used = Usage::default();
    assert_eq!(quota.headroom(&used).slots(&need, 100), 2);
    assert_eq!(quota.exhausted_reason(&used, &need, 1), None);
    used.resources = need.plus(&need, 1);
    used.instances = 2;
    assert_eq!(quota.headroom(&used).slots(&need, 100), 0);
    let exhausted = quota.exhausted_reason(&used, &need, 1);
    assert_eq!(exhausted.as_deref(), Some("cpu 4 of 4 in use"));
    assert!(!quota.is_exceeded(&used));
    used.instances = 4;
    assert!(quota.is_exceeded(&used));
    let large = need.plus(&need, 2);
    let infeasible = quota.infeasible_reason(&large, 1);
    assert_eq!(infeasible.as_deref(), Some("6 cpu (quota: 4)"));
}
