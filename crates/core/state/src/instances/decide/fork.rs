//! Creates all copies of a forked sandbox, or none.

use prism_types::{InstanceId, Millis, Reason, Rejection};

use super::sandbox::{check_count_quota, check_record_limit, create, require_sandbox, wrong_state};
use crate::Reply;
use crate::decide::draft::ChangeBuilder;

pub(crate) fn fork(
    d: &mut ChangeBuilder<'_>,
    id: InstanceId,
    snapshot: &str,
    copies: &[InstanceId],
    timeout: Option<Millis>,
) -> Result<Reply, Rejection> {
    let source = require_sandbox(d, id)?;
    let (Some(mut spec), Some(node)) = (source.spec.to_sandbox(), source.node) else {
        return Err(wrong_state(source, "only a running sandbox can be forked"));
    };
    let has_own_volume = spec
        .attached
        .volumes
        .iter()
        .any(|volume| volume.size.is_some() && !volume.keep);
    for (is_present, what) in [
        (!spec.attached.publish.is_empty(), "published ports"),
        (has_own_volume, "temporary volumes"),
    ] {
        if is_present {
            let message = format!(
                "sandbox {id} has {what}, which its copies cannot share; create the sandbox without them"
            );
            return Err(Rejection::new(Reason::Invalid, message));
        }
    }
    check_record_limit(d, copies.len())?;
    check_count_quota(d, &source.spec, copies.len())?;
    spec.name = None;
    spec.snapshot = Some(snapshot.to_owned());
    spec.cold_boot = false;
    spec.timeout = timeout.or(spec.timeout).filter(|time| time.0 > 0);
    let mut reply = Reply::Ok;
    for (number, copy) in (1..).zip(copies) {
        reply = create(d, *copy, &spec, Some(node)).map_err(|e| Rejection {
            message: format!("copy {number} of {}: {}", copies.len(), e.message),
            ..e
        })?;
    }
    Ok(reply)
}
