//! Reports the expiry and renewal of this node's certificates as conditions.

use std::fmt::Display;

use prism_pki::{Lifetime, certificate_validity};
use prism_telemetry::node_conditions;
use prism_types::ConditionKind::{NodeCertificate, RootCertificate};

use crate::{ClusterListener, unix_now};

/// Reports a failed renewal. [`report_lifetime`] clears it, because rejoining and CA rotation also
/// replace the certificate.
pub fn report_failed_renewal(error: &dyn Display) {
    node_conditions().raise(NodeCertificate.of("renewal").warning(error));
}

/// Reports the lifetime of the certificate in use.
pub fn report_lifetime(life: Lifetime, jitter: u32) {
    let (conditions, now) = (node_conditions(), unix_now());
    conditions.report_expiry(NodeCertificate.of("expiry"), (life.from, life.until), now);
    if !life.is_renewal_due(jitter, now) {
        conditions.clear(&NodeCertificate.of("renewal"));
    }
}

impl ClusterListener {
    /// Reports the lifetimes of the newest root and of this server's first certificate to expire.
    pub(crate) fn report_lifetimes(&self, jitter: u32) {
        let own = self.me().lifetime;
        let api = self.api_cert_lifetime().filter(|api| api.until < own.until);
        report_lifetime(api.unwrap_or(own), jitter);
        if let Some(validity) = self
            .roots()
            .first()
            .and_then(|root| certificate_validity(root))
        {
            node_conditions().report_expiry(RootCertificate.of("expiry"), validity, unix_now());
        }
    }
}
