//! The network of a run that has one. Its namespace has no link to the host's: a relay, one small process beside the run, reads its packets
//! from a TUN device, and makes those connections itself that the run's rules allow.

#![forbid(unsafe_code)]

mod authority;
mod dns;
mod http;
mod inspect;
mod namespace;
mod packet;
mod policy;
mod relay;
mod settings;
mod tcp;
mod udp;

pub use relay::maybe_relay;
pub use settings::{Credential, Files, Settings, take_refusals};
