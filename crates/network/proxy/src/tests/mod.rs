//! Tests on loopback, where endpoints need no router.

mod balancing;
mod control;
mod members;
mod pools;
mod process;
mod published;

use std::net::Ipv4Addr;

use prism_services::{EndpointState, ServiceEndpoint, ServiceEntry, TableChange, TableUpdate};
use prism_types::{Id, InstanceId, NodeId, WorkloadId};

use crate::upstream::Upstreams;

const WEB: WorkloadId = WorkloadId(Id(1));
const WEB_ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 212, 1, 1);

fn instance(number: u8) -> InstanceId {
    InstanceId(Id(number.into()))
}

fn web(change: impl FnOnce(&mut ServiceEntry)) -> TableChange {
    let mut entry = ServiceEntry::new(
        WEB,
        "web".parse().unwrap(),
        "default".parse().unwrap(),
        WEB_ADDRESS,
    );
    change(&mut entry);
    TableChange::Service(Box::new(entry))
}

fn endpoint(number: u8) -> ServiceEndpoint {
    ServiceEndpoint {
        instance: instance(number),
        service: WEB,
        slot: number.into(),
        node: NodeId::default(),
        address: Ipv4Addr::new(127, 0, 7, number),
        state: EndpointState::Ready,
    }
}

fn ready(number: u8) -> TableChange {
    TableChange::Endpoint(endpoint(number))
}

fn update(changes: impl IntoIterator<Item = TableChange>) -> TableUpdate {
    TableUpdate {
        reset: false,
        changes: changes.into_iter().collect(),
    }
}

fn upstreams(changes: impl IntoIterator<Item = TableChange>) -> Upstreams {
    Upstreams::for_tests(update(changes))
}
