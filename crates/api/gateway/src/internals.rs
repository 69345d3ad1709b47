//! Private items that this crate's tests use. Other crates must not use them.

pub use crate::handler::accept::{EVENTS, JSON, best};
pub use crate::handler::api_error::{ApiError, ApiResult};
pub use crate::handler::direct::events::{handover, splice_events};
pub use crate::handler::log_encoder::LogEncoder;
pub use crate::handler::stack_key::StackKey;
pub use crate::handler::watch::abort_when;
pub use crate::listener::client::Client;
pub use crate::listener::tls::TLS_REQUIRED_RESPONSE;
pub use crate::middleware::login_credential::stored_hash;
pub use crate::middleware::request_digest::of_json;
pub use crate::middleware::sandbox_credential::keys::ClusterKey;
pub use crate::middleware::sandbox_credential::{covers, read_header, write_header};
pub use crate::routes::access::orphans::agent_up_to;
pub use crate::routes::access::route_logins::origin::RouteOrigin;
pub use crate::routes::access::route_logins::secret::RouteSecret;
pub use crate::routes::access::tokens::check_storable;
pub use crate::routes::access::users::pending::PendingDevices;
pub use crate::routes::images::load_error;
pub use crate::routes::jobs::job_progress::range_size;
pub use crate::routes::jobs::sweeps::cache::BoundedCache;
pub use crate::routes::jobs::sweeps::curve::Curve;
pub use crate::routes::jobs::sweeps::ranking::Ranking;
pub use crate::routes::nodes::gossip_keys::{lagging_servers, parse, require_all, view};
pub use crate::routes::sandboxes::snapshot_settings::inherit;
pub use crate::routes::workloads::image::restrict_to_loaded;
pub use crate::routes::workloads::wait::scan_interval;
pub use crate::service_table::handler_count;
