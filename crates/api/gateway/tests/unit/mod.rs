//! Tests of single modules. They are not inline, so that the crate compiles only once.

mod accept;
mod client;
mod direct_events;
mod gossip_keys;
mod idle_clock;
mod images;
mod job_progress;
mod orphans;
mod query;
mod request_digest;
mod route_logins;
mod routes;
mod sandbox_credential;
mod sandbox_credential_keys;
mod snapshot_settings;
mod sweeps_cache;
mod sweeps_curve;
mod sweeps_ranking;
mod tls;
mod tokens;
mod watch;
mod workloads_image;
mod workloads_wait;
