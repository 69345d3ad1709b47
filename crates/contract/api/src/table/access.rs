//! The rows about tokens, namespaces and certificates.

use prism_types::{Noun, Verb};

use crate::route::{Method, Op, ParamKind, Route, json};
use crate::row::{CURSOR, LIMIT, get, param, post, row};
use crate::{
    CaAllow, CaDeny, CaIssue, CaIssued, CaRotate, CaView, JoinTokenCreate, JoinTokenCreated,
    JoinTokenView, NamespaceView, Page, Quota, Role, TokenCreate, TokenCreated, TokenView,
};

pub(super) const ROUTES: &[Route] = &[
    post(Op::TokenCreate, "/api/v1/tokens", Noun::Tokens, "make a token")
        .role(Role::Admin)
        .takes(json::<TokenCreate>())
        .created()
        .answers(json::<TokenCreated>()),
    get(
        Op::TokenList,
        "/api/v1/tokens",
        Noun::Tokens,
        "tokens, oldest first, without their secrets",
    )
    .role(Role::Admin)
    .query(&[LIMIT, CURSOR])
    .answers(json::<Page<TokenView>>()),
    row(
        Method::Delete,
        Op::TokenRevoke,
        "/api/v1/tokens/{id}",
        Noun::Tokens,
        "revoke a token",
    )
    .query(&[param(
        "made",
        ParamKind::Choice(&["revoke", "keep"]),
        "what becomes of the tokens and join tokens that were made with it; `revoke` unless said, `keep` for a server's own token",
    )])
    .role(Role::Admin),
    get(
        Op::NamespaceList,
        "/api/v1/namespaces",
        Noun::Namespaces,
        "namespaces by name, with quota and usage",
    )
    .query(&[LIMIT, CURSOR])
    .answers(json::<Page<NamespaceView>>()),
    get(
        Op::NamespaceGet,
        "/api/v1/namespaces/{name}",
        Noun::Namespaces,
        "a namespace with its quota and what of it is in use",
    )
    .answers(json::<NamespaceView>()),
    row(
        Method::Put,
        Op::NamespacePut,
        "/api/v1/namespaces/{name}",
        Noun::Namespaces,
        "make a namespace, or replace its quota",
    )
    .role(Role::Admin)
    .everywhere()
    .query(&[param(
        "new",
        ParamKind::Flag,
        "`true`: only if there is none of that name; `false`: only if there is one",
    ), param("merge", ParamKind::Flag, "what the body leaves out or has as null stays as it is"),
        param("unlimited", ParamKind::Choices(&["cpu", "memory", "disk", "instances", "sandboxes"]), "with `merge`: limits to take away")])
    .takes(json::<Quota>())
    .optional()
    .answers(json::<NamespaceView>()),
    post(
        Op::NamespaceRetention,
        "/api/v1/namespaces/{name}/retention",
        Noun::Namespaces,
        "change what a namespace keeps of finished work",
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
        "remove a namespace in which nothing lives, with its finished jobs and snapshots",
    )
    .role(Role::Admin)
    .everywhere(),
    get(
        Op::CaGet,
        "/api/v1/ca",
        Noun::Members,
        "who belongs to the cluster, and who is kept out",
    )
    .role(Role::Admin)
    .answers(json::<CaView>()),
    post(
        Op::CaDeny,
        "/api/v1/ca/deny",
        Noun::Members,
        "keep a node or a certificate out, and close its connections",
    )
    .verb(Verb::Change)
    .role(Role::Admin)
    .takes(json::<CaDeny>())
    .answers(json::<CaView>()),
    post(
        Op::CaAllow,
        "/api/v1/ca/allow",
        Noun::Members,
        "let a node or a certificate come again",
    )
    .verb(Verb::Change)
    .role(Role::Admin)
    .takes(json::<CaAllow>())
    .answers(json::<CaView>()),
    post(
        Op::CaIssue,
        "/api/v1/ca/certificates",
        Noun::Tokens,
        "make a client certificate, which stands for a new token",
    )
    .role(Role::Admin)
    .takes(json::<CaIssue>())
    .created()
    .answers(json::<CaIssued>()),
    post(
        Op::CaRotate,
        "/api/v1/ca/rotate",
        Noun::Members,
        "change the root of the cluster, or end such a change",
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
        "make a token with which machines join as workers",
    )
    .role(Role::Admin)
    .takes(json::<JoinTokenCreate>())
    .created()
    .answers(json::<JoinTokenCreated>()),
    get(
        Op::JoinTokenList,
        "/api/v1/join-tokens",
        Noun::JoinTokens,
        "join tokens, oldest first, without their secrets",
    )
    .role(Role::Admin)
    .query(&[LIMIT, CURSOR])
    .answers(json::<Page<JoinTokenView>>()),
    row(
        Method::Delete,
        Op::JoinTokenRevoke,
        "/api/v1/join-tokens/{id}",
        Noun::JoinTokens,
        "revoke a join token",
    )
    .role(Role::Admin),
];
