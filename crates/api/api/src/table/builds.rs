//! Routes for image builds. Their steps run in sandboxes, so they need the same token scope.
//! Assigning a name also needs the scope `images`.

use prism_types::Noun;

use crate::route::ParamKind;
use crate::row::{CURSOR, INTO, LIMIT, NAMESPACE, WAIT, WITHIN, get, param, post};
use crate::{BuildBody, BuildLog, BuildView, Page};

declare_routes! {
    /// Start building an image from a Dockerfile
    BuildCreate(BuildBody) -> BuildView = post("/api/v1/builds", Noun::Sandboxes)
        .query(&[INTO])
        .needs_disk()
        .accepted();

    /// List builds, newest first
    BuildList() -> Page<BuildView> = get("/api/v1/builds", Noun::Sandboxes)
        .query(&[
            LIMIT,
            CURSOR,
            NAMESPACE,
            param("name", ParamKind::Text, "Filter by image name"),
            crate::row::SEARCH,
        ]);

    /// Get a build by ID, or the latest build of an image
    BuildGet() -> BuildView = get("/api/v1/builds/{id}", Noun::Sandboxes)
        .query(&[WITHIN, WAIT]);

    /// Read a build's steps and their output
    BuildLogs() -> BuildLog = get("/api/v1/builds/{id}/logs", Noun::Sandboxes)
        .query(&[
            WITHIN,
            param("offset", ParamKind::Integer(u64::MAX), "Number of entries to skip"),
            param("wait", ParamKind::Duration(600), "Wait up to this long for an entry or for the build to finish"),
        ]);

    /// Cancel a build, unless it has finished
    BuildCancel() -> BuildView = post("/api/v1/builds/{id}/cancel", Noun::Sandboxes);
}
