//! The endpoints of a service, which change in place.

use super::*;
use crate::upstream::POOL_WRITES;

fn listed(upstreams: &Upstreams) -> Vec<InstanceId> {
    let ready = upstreams.ready_endpoints(WEB);
    let mut instances = Vec::from_iter(ready.iter().map(|it| it.instance));
    instances.sort();
    instances
}

#[test]
fn starting_one_replica_writes_as_many_endpoints_at_any_size() {
    let writes = [2, 250].map(|others| {
        let upstreams = upstreams((1..=others).map(ready).chain([web(|_| ())]));
        POOL_WRITES.set(0);
        upstreams.apply(update([ready(255)]));
        upstreams.set_member(instance(255), true);
        upstreams.note_joined(instance(255));
        upstreams.set_local(instance(255), EndpointState::Ready);
        upstreams.apply(update([TableChange::RemoveEndpoint(instance(1))]));
        POOL_WRITES.get()
    });
    assert_eq!(writes, [4, 4]);
}

#[test]
fn the_pool_follows_the_table_through_any_changes() {
    let (upstreams, mut seed) = (upstreams([]), 1_u32);
    for _ in 0..2_000 {
        let mut change = || {
            seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let [kind, number, ..] = seed.to_be_bytes();
            match kind % 16 {
                0 => TableChange::RemoveService(WEB),
                1..=3 => web(|_| ()),
                4..=8 => TableChange::RemoveEndpoint(instance(number % 12)),
                _ => ready(number % 12),
            }
        };
        let changes = vec![change(), change(), change()];
        let reset = (seed >> 8).is_multiple_of(20);
        upstreams.apply(TableUpdate { reset, changes });
        let table = upstreams.table().clone();
        let endpoints = table
            .endpoints(WEB)
            .filter(|_| table.service(WEB).is_some());
        assert_eq!(
            listed(&upstreams),
            Vec::from_iter(endpoints.map(|it| it.instance))
        );
    }
}
