//! The rows about contents, outputs, secrets, volumes and images.

use prism_types::Noun;

use crate::route::{Method, Op, Param, ParamKind, Payload, Route, json};
use crate::row::{CURSOR, LIMIT, NAMESPACE, WITHIN, get, param, post, row};
use crate::{
    ContentsOffer, ImageLoad, ImagePull, ImageView, MissingContent, Page, PullView, Role,
    SecretView, TaskFiles, VolumeCreate, VolumeView,
};

const TASK: Param = param(
    "task",
    ParamKind::Integer(u32::MAX as u64),
    "index of one task",
);

pub(super) const ROUTES: &[Route] = &[
    post(
        Op::ImageLoad,
        "/api/v1/images",
        Noun::Images,
        "load an image from the file system of a node's host",
    )
    .role(Role::Operator)
    .takes(json::<ImageLoad>())
    .created()
    .answers(json::<ImageView>()),
    get(
        Op::ImageList,
        "/api/v1/images",
        Noun::Images,
        "images on the nodes that are connected",
    )
    .query(&[LIMIT, CURSOR])
    .answers(json::<Page<ImageView>>()),
    row(
        Method::Post,
        Op::ContentMissing,
        "/api/v1/contents/missing",
        Noun::Jobs,
        "which of these contents are to be uploaded",
    )
    .query(&[WITHIN])
    .takes(json::<ContentsOffer>())
    .answers(json::<Page<MissingContent>>()),
    row(
        Method::Post,
        Op::ContentWrite,
        "/api/v1/contents",
        Noun::Jobs,
        "upload a line of JSON, [{sha256, size, offset, length}], then those bytes",
    )
    .query(&[WITHIN])
    .large()
    .takes(Payload::Raw),
    row(
        Method::Get,
        Op::JobFiles,
        "/api/v1/jobs/{id}/files",
        Noun::Jobs,
        "the outputs of its tasks that are over",
    )
    .query(&[WITHIN, LIMIT, CURSOR, TASK])
    .answers(json::<Page<TaskFiles>>()),
    row(
        Method::Get,
        Op::JobFile,
        "/api/v1/jobs/{id}/file",
        Noun::Jobs,
        "one of them, of task 0 unless said; with `Range`, a part of it",
    )
    .query(&[
        WITHIN,
        TASK,
        param("path", ParamKind::Text, "as it is listed"),
    ])
    .answers(Payload::Raw),
    row(
        Method::Get,
        Op::SecretList,
        "/api/v1/secrets",
        Noun::Secrets,
        "secrets, without their values",
    )
    .query(&[LIMIT, CURSOR, NAMESPACE])
    .answers(json::<Page<SecretView>>()),
    row(
        Method::Get,
        Op::SecretGet,
        "/api/v1/secrets/{name}",
        Noun::Secrets,
        "when a secret was set",
    )
    .answers(json::<SecretView>()),
    row(
        Method::Put,
        Op::SecretSet,
        "/api/v1/secrets/{name}",
        Noun::Secrets,
        "set a secret to the bytes of the body",
    )
    .takes(Payload::Raw)
    .answers(json::<SecretView>()),
    row(
        Method::Delete,
        Op::SecretRemove,
        "/api/v1/secrets/{name}",
        Noun::Secrets,
        "remove a secret",
    ),
    row(
        Method::Get,
        Op::VolumeList,
        "/api/v1/volumes",
        Noun::Volumes,
        "managed volumes, and the folders that nodes offer",
    )
    .query(&[LIMIT, CURSOR, NAMESPACE])
    .answers(json::<Page<VolumeView>>()),
    row(
        Method::Get,
        Op::VolumeGet,
        "/api/v1/volumes/{name}",
        Noun::Volumes,
        "a managed volume",
    )
    .answers(json::<VolumeView>()),
    row(
        Method::Put,
        Op::VolumePut,
        "/api/v1/volumes/{name}",
        Noun::Volumes,
        "make a managed volume, or give it another size",
    )
    .takes(json::<VolumeCreate>())
    .answers(json::<VolumeView>()),
    row(
        Method::Delete,
        Op::VolumeRemove,
        "/api/v1/volumes/{name}",
        Noun::Volumes,
        "remove a managed volume with its files",
    ),
    row(
        Method::Post,
        Op::ImagePull,
        "/api/v1/pulls",
        Noun::Images,
        "get what a name means at its registry now; answers when the nodes have it",
    )
    .role(Role::Operator)
    .takes(json::<ImagePull>())
    .answers(json::<ImageView>()),
    row(
        Method::Get,
        Op::PullList,
        "/api/v1/pulls",
        Noun::Images,
        "how far the nodes are with the images that they are getting",
    )
    .query(&[LIMIT, CURSOR])
    .answers(json::<Page<PullView>>()),
    row(
        Method::Get,
        Op::ImageGet,
        "/api/v1/images/{name}",
        Noun::Images,
        "a name with the digest that it means now, and the nodes that it is loaded on",
    )
    .role(Role::Submitter)
    .answers(json::<ImageView>()),
    row(
        Method::Delete,
        Op::ImageRemove,
        "/api/v1/images/{name}",
        Noun::Images,
        "remove an image from the nodes that are connected",
    )
    .role(Role::Operator),
];
