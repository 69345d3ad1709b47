//! Limits connections to a share of the file descriptor limit, leaving enough for the store and task results.

use rustix::process::{Resource, getrlimit};

/// Most connections to the API, however high the limit: each takes memory too.
const API_MAX: usize = 8_192;

fn limit() -> usize {
    let most = getrlimit(Resource::Nofile).current;
    most.and_then(|most| usize::try_from(most).ok())
        .unwrap_or(usize::MAX)
}

/// Connections to the API. Each may need a second file: a log, or the way to the leader.
pub(crate) fn for_api() -> usize {
    (limit() / 3).min(API_MAX)
}

/// Connections of members that are not known yet.
pub(crate) fn for_strangers() -> usize {
    (limit() / 8).min(prism_cluster::PENDING_HANDSHAKES_MAX)
}
