//! Routes for tokens, namespaces and certificates.

use prism_types::{Noun, Verb};

use crate::route::{Method, Op, ParamKind, Route, json};
use crate::row::{CURSOR, LIMIT, get, param, post, row};
use crate::{
    CaAllow, CaDeny, CaIssue, CaIssued, CaRotate, CaView, JoinTokenCreate, JoinTokenCreated,
    JoinTokenView, NamespaceView, Page, Quota, Role, TokenCreate, TokenCreated, TokenView,
};

pub(super) const ROUTES: &[Route] = &[
    post(Op::TokenCreate, "/api/v1/tokens", Noun::Tokens, "Create a token")
        .role(Role::Admin)
        .takes(json::<TokenCreate>())
        .created()
        .answers(json::<TokenCreated>()),
    get(
        Op::TokenList,
        "/api/v1/tokens",
        Noun::Tokens,
        "List tokens, oldest first, without their secrets",
    )
    .role(Role::Admin)
    .query(&[LIMIT, CURSOR])
    .answers(json::<Page<TokenView>>()),
    row(
        Method::Delete,
        Op::TokenRevoke,
        "/api/v1/tokens/{id}",
        Noun::Tokens,
        "Revoke a token",
    )
    .query(&[param(
        "made",
        ParamKind::Choice(&["revoke", "keep"]),
        "Whether to also revoke the tokens and join tokens that this token created. Default: `revoke`, or `keep` for a server's own token",
    )])
    .role(Role::Admin),
    get(
        Op::NamespaceList,
        "/api/v1/namespaces",
        Noun::Namespaces,
        "List namespaces with their quotas and usage, sorted by name",
    )
    .query(&[LIMIT, CURSOR])
    .answers(json::<Page<NamespaceView>>()),
    get(
        Op::NamespaceGet,
        "/api/v1/namespaces/{name}",
        Noun::Namespaces,
        "Get a namespace with its quota and usage",
    )
    .answers(json::<NamespaceView>()),
    row(
        Method::Put,
        Op::NamespacePut,
        "/api/v1/namespaces/{name}",
        Noun::Namespaces,
        "Create a namespace or replace its quota",
    )
    .role(Role::Admin)
    .everywhere()
    .query(&[param(
        "new",
        ParamKind::Flag,
        "`true` only creates a new namespace; `false` only updates an existing one",
    ), param("merge", ParamKind::Flag, "Leave omitted and null fields unchanged"),
        param("require_microvm", ParamKind::Flag, "Whether all work must run in microVMs or VMs; unchanged if omitted"),
        param("unlimited", ParamKind::Choices(&["cpu", "memory", "disk", "instances", "sandboxes"]), "With `merge`, the limits to remove")])
    .takes(json::<Quota>())
    .optional()
    .answers(json::<NamespaceView>()),
    post(
        Op::NamespaceRetention,
        "/api/v1/namespaces/{name}/retention",
        Noun::Namespaces,
        "Change a namespace's retention policy",
    )
    .role(Role::Admin)
    .everywhere()
    .takes(json::<crate::RetentionChange>())
    .answers(json::<NamespaceView>()),
    row(
        Method::Delete,
        Op::NamespaceRemove,
        "/api/v1/namespaces/{name}",
        Noun::Namespaces,
        "Delete a namespace that has no active work, including its finished jobs and snapshots",
    )
    .role(Role::Admin)
    .everywhere(),
    get(
        Op::CaGet,
        "/api/v1/ca",
        Noun::Members,
        "Get the certificate authority, cluster members and deny list",
    )
    .role(Role::Admin)
    .answers(json::<CaView>()),
    post(
        Op::CaDeny,
        "/api/v1/ca/deny",
        Noun::Members,
        "Block a node or certificate and close its connections",
    )
    .verb(Verb::Change)
    .role(Role::Admin)
    .takes(json::<CaDeny>())
    .answers(json::<CaView>()),
    post(
        Op::CaAllow,
        "/api/v1/ca/allow",
        Noun::Members,
        "Unblock a node or certificate",
    )
    .verb(Verb::Change)
    .role(Role::Admin)
    .takes(json::<CaAllow>())
    .answers(json::<CaView>()),
    post(
        Op::CaIssue,
        "/api/v1/ca/certificates",
        Noun::Tokens,
        "Issue a client certificate backed by a new token",
    )
    .role(Role::Admin)
    .takes(json::<CaIssue>())
    .created()
    .answers(json::<CaIssued>()),
    post(
        Op::CaRotate,
        "/api/v1/ca/rotate",
        Noun::Members,
        "Start or finish a rotation of the root certificate",
    )
    .verb(Verb::Change)
    .role(Role::Admin)
    .takes(json::<CaRotate>())
    .optional()
    .answers(json::<CaView>()),
    post(
        Op::JoinTokenCreate,
        "/api/v1/join-tokens",
        Noun::JoinTokens,
        "Create a join token for new nodes",
    )
    .role(Role::Admin)
    .takes(json::<JoinTokenCreate>())
    .created()
    .answers(json::<JoinTokenCreated>()),
    get(
        Op::JoinTokenList,
        "/api/v1/join-tokens",
        Noun::JoinTokens,
        "List join tokens, oldest first, without their secrets",
    )
    .role(Role::Admin)
    .query(&[LIMIT, CURSOR])
    .answers(json::<Page<JoinTokenView>>()),
    row(
        Method::Delete,
        Op::JoinTokenRevoke,
        "/api/v1/join-tokens/{id}",
        Noun::JoinTokens,
        "Revoke a join token",
    )
    .role(Role::Admin),
];
