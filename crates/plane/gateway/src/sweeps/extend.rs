//! `POST /sweeps/{id}/extend`. The next spec is worked out here, since listing points may take longer than the leader can wait.

use std::sync::Arc;

use prism_spec::{Keep, WireKind};
use prism_state::{Command, Submission};
use prism_types::{JobId, Reason};

use crate::app::App;
use crate::ask::Ask;
use crate::refuse::{Answered, Refusal};
use crate::submit;

pub(super) async fn extend(app: &Arc<App>, ask: &Ask) -> Answered<JobId> {
    let id = super::id_of(app, ask).await?;
    let points = ask
        .query
        .number("points")
        .and_then(|n| u32::try_from(n).ok());
    if points.is_some() != ask.body.is_empty() {
        return Err(Refusal::invalid(
            "expected either ?points=N or a sweep as the body".to_owned(),
        ));
    }
    let _turn = app.reader.lock().await;
    let (file, blobs) = match points {
        Some(_) => (None, Vec::new()),
        None => {
            let sent = submit::read(WireKind::Sweep, ask.body.clone()).await?;
            // The sweep has the best of those before it put in, once it has begun.
            let filled = app.control.read(|s| {
                s.job(id)
                    .filter(|job| job.record().waiting_for.is_empty())
                    .and_then(|_| s.with_best(&sent.spec))
            });
            let spec = filled.await.unwrap_or_else(|| Arc::new(sent.spec));
            (Some(spec), sent.blobs.into_iter().collect())
        }
    };
    let old = app
        .control
        .read(|s| s.job(id).map(|job| (job.spec().clone(), job.record().seed)));
    let (old, seed) = old.await.ok_or_else(|| super::gone(id))?;
    let retry = ask.query.flag("exact");
    let keep = if retry {
        Keep::OnlyItsOwn
    } else {
        Keep::Others
    };
    let next = tokio::task::spawn_blocking(move || {
        let next = match file {
            Some(file) => old
                .extended(&file, keep)
                .map(|next| (next.beams_of_file(), next)),
            None => old
                .with_more(points.unwrap_or_default())
                .map(|next| (Vec::new(), next)),
        };
        next.map_err(|why| {
            Refusal::new(
                Reason::Conflict,
                format!("{} cannot be extended: {why}", old.name),
            )
        })
    });
    let next = next
        .await
        .map_err(|e| Refusal::new(Reason::Internal, format!("{e}; nothing was changed")))?;
    let (wanted, next) = next?;
    let to = Submission {
        id,
        spec: Arc::new(next),
        blobs,
        seed,
    };
    app.propose(ask, Command::ExtendSweep { to, retry, wanted })
        .await?;
    Ok(id)
}
