//! Routes for uploads, outputs, secrets, volumes and images.

use prism_types::Noun;

use crate::route::{Param, ParamKind};
use crate::row::{CURSOR, LIMIT, NAMESPACE, WITHIN, delete, get, param, post, put};
use crate::{
    BuiltImageView, ContentsOffer, ImageImport, ImageLoad, ImagePull, ImageView, MissingContent,
    Page, PullView, Replay, Role, SecretView, TaskFiles, Untyped, VaultSecretBody, VolumeCreate,
    VolumeView,
};

const TASK: Param = param("task", ParamKind::Integer(u32::MAX as u64), "Task index");
const COPY: Param = param(
    "node",
    ParamKind::Text,
    "Selects the copy on this node, by name or ID. Required for a replaced copy",
);

const POOL: Param = param(
    "pool",
    ParamKind::Text,
    "Use this pool's secrets, which no work can read; administrators only",
);

const USERS: Param = param(
    "users",
    ParamKind::Flag,
    "Also return the work that uses each secret",
);

declare_routes! {
    /// Load an image from a node's file system
    ImageLoad(ImageLoad) -> ImageView = post("/api/v1/images", Noun::Images)
        .role(Role::Operator)
        .created()
        .needs_disk();

    /// Load an image from uploaded files
    ImageImport(ImageImport) -> ImageView = post("/api/v1/image-imports", Noun::Images)
        .role(Role::Operator)
        .query(&[WITHIN])
        .created()
        .needs_disk();

    /// Get a built image by name or pinned reference
    BuiltImageGet() -> BuiltImageView = get("/api/v1/built-images/{name}", Noun::Sandboxes);

    /// Download a built image as an OCI archive. A failure aborts the response
    BuiltImageExport() -> Untyped = get("/api/v1/built-images/{name}/archive", Noun::Sandboxes)
        .role(Role::Submitter)
        .long_poll();

    /// Remove a built image's name, and its data once nothing needs it
    BuiltImageRemove() = delete("/api/v1/built-images/{name}", Noun::Sandboxes);

    /// List built images and the images on connected nodes
    ImageList() -> Page<ImageView> = get("/api/v1/images", Noun::Images)
        .query(&[LIMIT, CURSOR]);

    /// Find out which file contents need uploading
    ContentMissing(ContentsOffer) -> Page<MissingContent> =
        post("/api/v1/contents/missing", Noun::Jobs)
        .query(&[WITHIN])
        .unaudited();

    /// Upload file contents: one JSON line, `[{sha256, size, offset, length}]`, followed by the bytes
    ContentWrite(Untyped) = post("/api/v1/contents", Noun::Jobs)
        .query(&[WITHIN])
        .large()
        .unaudited()
        .untraced()
        .unlogged()
        .needs_disk();

    /// List the output files of a job's finished tasks
    JobFiles() -> Page<TaskFiles> = get("/api/v1/jobs/{id}/files", Noun::Jobs)
        .query(&[WITHIN, LIMIT, CURSOR, TASK]);

    /// Download an output file, by default from task 0
    JobFile() -> Untyped = get("/api/v1/jobs/{id}/file", Noun::Jobs)
        .query(&[
            WITHIN,
            TASK,
            param("path", ParamKind::Text, "File path, as shown in the list of outputs").required(),
        ])
        .cacheable();

    /// List secrets without their values
    SecretList() -> Page<SecretView> = get("/api/v1/secrets", Noun::Secrets)
        .query(&[LIMIT, CURSOR, NAMESPACE, POOL, USERS]);

    /// Get a secret's metadata
    SecretGet() -> SecretView = get("/api/v1/secrets/{name}", Noun::Secrets)
        .query(&[WITHIN, POOL, USERS])
        .etag();

    /// Set a secret to the request body
    SecretSet(Untyped) -> SecretView = put("/api/v1/secrets/{name}", Noun::Secrets)
        .query(&[WITHIN, POOL])
        .replay(Replay::Cached)
        .etag();

    /// Copy a secret from Vault with the server's identity, and keep it up to date
    SecretLink(VaultSecretBody) -> SecretView = put("/api/v1/secrets/{name}/vault", Noun::Secrets)
        .query(&[WITHIN, POOL])
        .role(Role::Admin)
        .everywhere();

    /// Delete a secret
    SecretRemove() = delete("/api/v1/secrets/{name}", Noun::Secrets)
        .query(&[WITHIN, POOL])
        .etag();

    /// List managed volumes and the directories that nodes offer
    VolumeList() -> Page<VolumeView> = get("/api/v1/volumes", Noun::Volumes)
        .query(&[LIMIT, CURSOR, NAMESPACE, crate::row::SEARCH]);

    /// Get a managed volume
    VolumeGet() -> VolumeView = get("/api/v1/volumes/{name}", Noun::Volumes)
        .query(&[WITHIN, COPY])
        .etag();

    /// Create or resize a managed volume
    VolumePut(VolumeCreate) -> VolumeView = put("/api/v1/volumes/{name}", Noun::Volumes)
        .replay(Replay::Cached)
        .needs_disk()
        .etag();

    /// Delete a managed volume and its files
    VolumeRemove() = delete("/api/v1/volumes/{name}", Noun::Volumes)
        .query(&[WITHIN, COPY])
        .replay(Replay::Cached)
        .etag();

    /// Pull an image from its registry and wait until the nodes have it
    ImagePull(ImagePull) -> ImageView = post("/api/v1/pulls", Noun::Images)
        .role(Role::Operator)
        .needs_disk();

    /// List image pulls in progress
    PullList() -> Page<PullView> = get("/api/v1/pulls", Noun::Images)
        .query(&[LIMIT, CURSOR]);

    /// Get an image's current digest and the nodes that have it
    ImageGet() -> ImageView = get("/api/v1/images/{name}", Noun::Images)
        .role(Role::Submitter);

    /// Remove an image from connected nodes
    ImageRemove() = delete("/api/v1/images/{name}", Noun::Images)
        .role(Role::Operator)
        .replay(Replay::Cached);
}
