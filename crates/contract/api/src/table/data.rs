//! Routes for uploads, outputs, secrets, volumes and images.

use prism_types::Noun;

use crate::route::{Method, Op, Param, ParamKind, Payload, Route, json};
use crate::row::{CURSOR, LIMIT, NAMESPACE, WITHIN, get, param, post, row};
use crate::{
    ContentsOffer, ImageLoad, ImagePull, ImageView, MissingContent, Page, PullView, Role,
    SecretView, TaskFiles, VaultSecretBody, VolumeCreate, VolumeView,
};

const TASK: Param = param("task", ParamKind::Integer(u32::MAX as u64), "Task index");
const COPY: Param = param(
    "node",
    ParamKind::Text,
    "Selects the copy on this node, by name or ID. Required for a replaced copy",
);

pub(super) const ROUTES: &[Route] = &[
    post(
        Op::ImageLoad,
        "/api/v1/images",
        Noun::Images,
        "Load an image from a node's file system",
    )
    .role(Role::Operator)
    .takes(json::<ImageLoad>())
    .created()
    .answers(json::<ImageView>()),
    get(
        Op::ImageList,
        "/api/v1/images",
        Noun::Images,
        "List the images on connected nodes",
    )
    .query(&[LIMIT, CURSOR])
    .answers(json::<Page<ImageView>>()),
    row(
        Method::Post,
        Op::ContentMissing,
        "/api/v1/contents/missing",
        Noun::Jobs,
        "Find out which file contents need uploading",
    )
    .query(&[WITHIN])
    .takes(json::<ContentsOffer>())
    .answers(json::<Page<MissingContent>>()),
    row(
        Method::Post,
        Op::ContentWrite,
        "/api/v1/contents",
        Noun::Jobs,
        "Upload file contents: one JSON line, `[{sha256, size, offset, length}]`, followed by the bytes",
    )
    .query(&[WITHIN])
    .large()
    .takes(Payload::Raw),
    row(
        Method::Get,
        Op::JobFiles,
        "/api/v1/jobs/{id}/files",
        Noun::Jobs,
        "List the output files of a job's finished tasks",
    )
    .query(&[WITHIN, LIMIT, CURSOR, TASK])
    .answers(json::<Page<TaskFiles>>()),
    row(
        Method::Get,
        Op::JobFile,
        "/api/v1/jobs/{id}/file",
        Noun::Jobs,
        "Download an output file, by default from task 0",
    )
    .query(&[
        WITHIN,
        TASK,
        param("path", ParamKind::Text, "File path, as shown in the list of outputs"),
    ])
    .answers(Payload::Raw),
    row(
        Method::Get,
        Op::SecretList,
        "/api/v1/secrets",
        Noun::Secrets,
        "List secrets without their values",
    )
    .query(&[LIMIT, CURSOR, NAMESPACE])
    .answers(json::<Page<SecretView>>()),
    row(
        Method::Get,
        Op::SecretGet,
        "/api/v1/secrets/{name}",
        Noun::Secrets,
        "Get a secret's metadata",
    )
    .answers(json::<SecretView>()),
    row(
        Method::Put,
        Op::SecretSet,
        "/api/v1/secrets/{name}",
        Noun::Secrets,
        "Set a secret to the request body",
    )
    .takes(Payload::Raw)
    .answers(json::<SecretView>()),
    row(
        Method::Put,
        Op::SecretLink,
        "/api/v1/secrets/{name}/vault",
        Noun::Secrets,
        "Copy a secret from Vault with the server's identity, and keep it up to date",
    )
    .role(Role::Admin)
    .everywhere()
    .takes(json::<VaultSecretBody>())
    .answers(json::<SecretView>()),
    row(
        Method::Delete,
        Op::SecretRemove,
        "/api/v1/secrets/{name}",
        Noun::Secrets,
        "Delete a secret",
    ),
    row(
        Method::Get,
        Op::VolumeList,
        "/api/v1/volumes",
        Noun::Volumes,
        "List managed volumes and the directories that nodes offer",
    )
    .query(&[LIMIT, CURSOR, NAMESPACE])
    .answers(json::<Page<VolumeView>>()),
    row(
        Method::Get,
        Op::VolumeGet,
        "/api/v1/volumes/{name}",
        Noun::Volumes,
        "Get a managed volume",
    )
    .query(&[WITHIN, COPY])
    .answers(json::<VolumeView>()),
    row(
        Method::Put,
        Op::VolumePut,
        "/api/v1/volumes/{name}",
        Noun::Volumes,
        "Create or resize a managed volume",
    )
    .takes(json::<VolumeCreate>())
    .answers(json::<VolumeView>()),
    row(
        Method::Delete,
        Op::VolumeRemove,
        "/api/v1/volumes/{name}",
        Noun::Volumes,
        "Delete a managed volume and its files",
    )
    .query(&[WITHIN, COPY]),
    row(
        Method::Post,
        Op::ImagePull,
        "/api/v1/pulls",
        Noun::Images,
        "Pull an image from its registry and wait until the nodes have it",
    )
    .role(Role::Operator)
    .takes(json::<ImagePull>())
    .answers(json::<ImageView>()),
    row(
        Method::Get,
        Op::PullList,
        "/api/v1/pulls",
        Noun::Images,
        "List image pulls in progress",
    )
    .query(&[LIMIT, CURSOR])
    .answers(json::<Page<PullView>>()),
    row(
        Method::Get,
        Op::ImageGet,
        "/api/v1/images/{name}",
        Noun::Images,
        "Get an image's current digest and the nodes that have it",
    )
    .role(Role::Submitter)
    .answers(json::<ImageView>()),
    row(
        Method::Delete,
        Op::ImageRemove,
        "/api/v1/images/{name}",
        Noun::Images,
        "Remove an image from connected nodes",
    )
    .role(Role::Operator),
];
