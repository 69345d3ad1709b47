//! The cluster's PKI: certificate authorities, member identities, join tokens and peer verification. Every
//! node trusts the root CA; each server has its own issuer, which signs one-day node certificates. This crate
//! opens no sockets, and callers supply the time.

mod api;
mod authority;
mod common;
mod error;
mod handshake;
mod holder;
mod issued;
mod join;
mod key;
mod lifetime;
mod peek;
mod peers;
mod pinned;
mod renewal;
mod signatures;
mod trust;

pub use api::{
    Anchor, Client, VerifiedClient, WrongKey, accept_api, accept_api_files, certificates_in,
    connect_api, key_in, pem_of, pins_in, request_in,
};
pub use authority::{IssuedCert, Issuer, Root, life_of, requested};
pub use common::CommonToken;
pub use error::IdentityError;
pub use handshake::{handshake_kind, is_judged, verdict};
pub use holder::{CertSubject, ClusterId, Role};
pub use issued::{ExpectedCert, NotAsAsked, check_authority};
pub use join::{JoinSecret, JoinToken, Pin};
pub use key::Key;
pub use lifetime::{Lifetime, again_in, renew_at};
pub use peek::connect_unjudged;
pub use peers::{Peer, RejectionHook, accept, accept_returning, connect};
pub use pinned::{accept_strangers, connect_pinned};
pub use renewal::no_renewal;
pub use trust::{DenyList, Fingerprint, NotTrusted, TrustStore};
