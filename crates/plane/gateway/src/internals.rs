//! Private items that this crate's tests use. Other crates must not use them.

pub use crate::accept::{EVENTS, JSON, best};
pub use crate::api_error::{ApiError, ApiResult};
pub use crate::client::Client;
pub use crate::execs::streaming::whole_characters;
pub use crate::gossip_keys::{lagging_servers, parse, require_all, view};
pub use crate::images::load_error;
pub use crate::job_progress::range_size;
pub use crate::request_digest::of_json;
pub use crate::sandbox_credential::keys::ClusterKey;
pub use crate::sandbox_credential::{covers, read_header, write_header};
pub use crate::snapshot_settings::inherit;
pub use crate::stacks::push::delivery::{is_authentic, reason_to_ignore};
pub use crate::stacks::push::queue::{PushOrigin, PushQueue};
pub use crate::stacks::request::StackKey;
pub use crate::stacks::trees::TreeContents;
pub use crate::stacks::view::summarize;
pub use crate::sweeps::cache::BoundedCache;
pub use crate::sweeps::curve::Curve;
pub use crate::sweeps::ranking::Ranking;
pub use crate::tls::TLS_REQUIRED_RESPONSE;
pub use crate::tokens::check_storable;
pub use crate::workloads::image::restrict_to_loaded;
pub use crate::workloads::wait::scan_interval;
