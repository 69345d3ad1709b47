//! Decides whether a request waits for a starting instance of a workload that scales on requests
//! or to zero.

use prism_services::{EndpointState, ServiceLoad};
use prism_types::{InstanceId, Millis};

use crate::ServiceView;

/// A request needs only one ready instance, so only the oldest few count as awaited.
const AWAITED_MAX: usize = 8;
/// The longest time for which a proxy holds a request.
const HOLD_LIMIT: Millis = Millis(60_000);

impl ServiceView<'_> {
    /// Whether a request waits for this instance, whose run started `age` ago. `load` is the local
    /// proxy's. The load of other nodes is unknown, so there the request that woke the workload is
    /// assumed to wait for as long as it can.
    pub fn is_awaited(&self, id: InstanceId, age: Millis, load: &[ServiceLoad]) -> bool {
        let Some(service) = self.table.endpoint(id).map(|endpoint| endpoint.service) else {
            return false;
        };
        let is_counted = self
            .table
            .service(service)
            .is_some_and(|it| it.counts_requests);
        let waits_here = load.iter().any(|it| it.service == service && it.open > 0);
        let may_wait_elsewhere =
            age < HOLD_LIMIT && self.table.peers().any(|it| it.node != self.node);
        let oldest = || {
            let endpoints = self.table.endpoints(service);
            endpoints
                .filter(|it| it.state != EndpointState::Draining)
                .take(AWAITED_MAX)
        };
        is_counted
            && (waits_here || may_wait_elsewhere)
            && oldest().any(|it| it.instance == id)
            // The table's entry for the instance itself may date from its previous run.
            && oldest().all(|it| it.instance == id || it.state != EndpointState::Ready)
    }
}
