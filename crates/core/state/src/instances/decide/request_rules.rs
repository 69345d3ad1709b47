//! Checks a change of a sandbox's `network` against its request rules.

use prism_spec::{Attachments, SecretUse};
use prism_types::{Destination, EgressRule, Reason, Rejection};

/// Whether the relay of a sandbox with `current` settings can enforce `rules`. Only a relay that has
/// request rules is known to support them, and it gets its certificate authority only at the start.
pub(super) fn apply_without_restart(current: &Attachments, rules: &[EgressRule]) -> bool {
    let is_supported = |rule: &EgressRule| {
        current.has_request_rules() && (current.intercepts_tls() || !rule.intercepts_tls())
    };
    let mut request_rules = rules.iter().filter(|it| it.has_request_pattern());
    request_rules.all(is_supported)
}

/// Refuses `rules` that omit a host whose secret request rules limit. The secret would then allow
/// every request to that host, so even `network: none` would widen the sandbox's access.
pub(super) fn check_secrets_stay_limited(
    current: &Attachments,
    rules: &[EgressRule],
) -> Result<(), Rejection> {
    for old in current.network.iter().filter(|it| it.has_request_pattern()) {
        let Destination::Name(host) = &old.to else {
            continue;
        };
        let secret = current.secrets.iter().find(|it| is_limited_by(it, old));
        if let Some(secret) = secret
            && !rules.iter().any(|rule| rule.has_name(host))
        {
            let message = format!(
                "network: without a rule for {host}, every request to it would be allowed and get the secret {}; keep `{old}`, or list {host} to allow that",
                secret.name
            );
            return Err(Rejection::new(Reason::Invalid, message));
        }
    }
    Ok(())
}

/// Either host may be a wildcard.
fn is_limited_by(secret: &SecretUse, rule: &EgressRule) -> bool {
    let covers = |a: &EgressRule, b: &EgressRule| match &b.to {
        Destination::Name(name) => a.has_name(name),
        _ => false,
    };
    let origin = secret.host.as_deref().and_then(|it| it.split_once("://"));
    let host = origin.and_then(|(_, host)| host.parse::<EgressRule>().ok());
    host.is_some_and(|host| covers(&host, rule) || covers(rule, &host))
}
