//! Asks the proxy about one local instance.

use std::collections::HashSet;
use std::net::Ipv4Addr;

use prism_types::{InstanceId, PageAnswer, PageRequest, WorkloadId};

use super::{ProxyClient, TRAFFIC_TIMEOUT};
use crate::http::page::PAGE_TIMEOUT;
use crate::members::blocked;
use crate::protocol::{CallReply, PAGE_VERSION, ProxyRequest};

impl ProxyClient {
    /// Requests a page from the member with this address, over the path that its visitors take.
    /// Returns `None` if no proxy runs, or if it is from an older release.
    pub async fn request_page(
        &self,
        service: WorkloadId,
        member: Ipv4Addr,
        page: &PageRequest,
    ) -> Option<PageAnswer> {
        let call = self.change(|state| {
            let is_supported = state.outbox.is_some() && state.version >= PAGE_VERSION;
            is_supported.then(|| {
                state.call(|call| ProxyRequest::RequestPage {
                    call,
                    service,
                    member,
                    page: page.clone(),
                })
            })
        })?;
        match self.reply(call, PAGE_TIMEOUT + TRAFFIC_TIMEOUT).await? {
            CallReply::Page(answer) => Some(answer),
            _ => None,
        }
    }

    /// The instances that have [`Self::blocked_names`]. Lists one directory.
    pub fn blocked_instances(&self) -> HashSet<InstanceId> {
        blocked::list(&self.shared.dir)
    }

    /// The first outside names that an instance without network access looked up. Reads a small file.
    pub fn blocked_names(&self, instance: InstanceId) -> Vec<String> {
        blocked::read(&self.shared.dir, instance)
    }
}
