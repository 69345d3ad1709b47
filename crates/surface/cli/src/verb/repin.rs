//! Updates the user's contexts after a root rotation. The new pin is trusted because it arrived over a
//! connection verified by the old one.

use std::time::Duration;

use prism_api::{RotationView, routes};

use crate::context;
use crate::output::CliOutput;
use crate::server::Server;

/// How long a server may take to show the new root, and how often it is tried.
const PATIENCE: Duration = Duration::from_secs(5);
const LOOK: Duration = Duration::from_millis(100);

/// Gives the new pin to every context that has the old one, once this server shows it.
pub(super) async fn follow(rotation: &RotationView, server: &Server, out: &CliOutput) {
    let (mut target, new) = (server.target().clone(), &rotation.root);
    let old = prism_client::pin(&rotation.old_root).ok();
    let is_old = |pin: &Option<String>| {
        pin.as_ref()
            .is_some_and(|pin| prism_client::pin(pin).ok() == old)
    };
    // A file of authorities may be of the cluster's root or of anybody's: that is found by trying.
    let by_file = target.tls.pin.is_none() && target.tls.ca.is_some();
    if !by_file && !is_old(&target.tls.pin) {
        return;
    }
    target.tls.pin = Some(new.clone());
    let Ok(renewed) = Server::new(&target, PATIENCE, out) else {
        return;
    };
    let shown = async {
        while renewed
            .client()
            .call(routes::Health.query("always", true))
            .await
            .is_err()
        {
            tokio::time::sleep(LOOK).await;
        }
    };
    if tokio::time::timeout(PATIENCE, shown).await.is_err() && by_file {
        return;
    }
    let repin = |all: &mut context::Contexts| {
        for (name, context) in &mut all.contexts {
            let has_old_file = context.pin.is_none()
                && context
                    .ca
                    .as_deref()
                    .is_some_and(|file| is_only_of(file, old));
            if is_old(&context.pin) || has_old_file || target.context.as_ref() == Some(name) {
                (context.pin, context.ca) = (Some(new.clone()), None);
            }
        }
        Ok(())
    };
    match context::path().and_then(|path| context::change(&path, repin)) {
        Ok(()) => out.note(&format!(
            "your contexts have the new pin; other users' contexts and PRISM_PIN need it too: {new}"
        )),
        Err(why) => out.note(&format!("{why}; continue with PRISM_PIN={new}")),
    }
}

/// Whether a file of authorities has this root and no other, which could be another cluster's.
fn is_only_of(file: &std::path::Path, root: Option<[u8; 32]>) -> bool {
    let pins = std::fs::read(file).ok().and_then(|pem| {
        prism_pki::certificate_pins(&prism_pki::parse_pem_certificates(&pem).ok()?).ok()
    });
    matches!(pins.as_deref(), Some([only]) if Some(only.0) == root)
}
