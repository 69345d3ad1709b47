//! Nodes, access, backups, pools, webhooks and views of the whole cluster.

pub(crate) mod backups;
pub(crate) mod ca;
pub(crate) mod cautions;
pub(crate) mod certificates;
pub(crate) mod changes;
pub(crate) mod cluster;
pub(crate) mod explain;
pub(crate) mod gossip_keys;
pub(crate) mod impact_preview;
pub(crate) mod join_tokens;
pub(crate) mod logins;
pub(crate) mod metrics;
pub(crate) mod namespaces;
pub(crate) mod nodes;
pub(crate) mod overview;
pub(crate) mod peers;
pub(crate) mod pools;
pub(crate) mod tokens;
pub(crate) mod webhooks;
