//! User-space networking for sandboxes. The sandbox's namespace has no link to the host: a relay
//! process reads packets from a TUN device and opens the connections that the policy allows.

#![forbid(unsafe_code)]

mod access;
mod authority;
mod dns;
mod egress_proxy;
mod guarded_hosts;
mod http;
mod ingress;
mod inspect;
mod live_rules;
mod meter_network;
mod model_origins;
mod model_outage;
mod model_services;
mod name_servers;
mod namespace;
mod packet;
mod placeholders;
mod policy;
mod proxy_login;
mod relay;
mod rules;
mod settings;
mod tcp;
#[cfg(test)]
mod tests;
mod udp;
mod upstream;

pub use egress_proxy::{EgressProxy, ProxySettingError};
pub use ingress::IngressAccess;
pub use live_rules::replace_rules;
pub use prism_meter::{MeterSettings, MeteredApi};
pub use relay::maybe_relay;
pub use settings::{
    Credential, GuestFiles, Settings, copy_authority, read_refusals, take_refusals,
};
