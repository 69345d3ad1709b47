//! Routes for sandbox templates. A record can hold a sandbox's environment variables, so reading
//! one needs the same rights as running a command.

use prism_types::{Noun, Verb};

use crate::route::{Method, Op, ParamKind, Route, json};
use crate::row::{CURSOR, LIMIT, WITHIN, get, param, row};
use crate::{Page, Role, TemplateBody, TemplateView};

const ONE: &str = "/api/v1/templates/{name}";

pub(super) const ROUTES: &[Route] = &[
    get(
        Op::TemplateList,
        "/api/v1/templates",
        Noun::Sandboxes,
        "List a namespace's template records, sorted by name",
    )
    .role(Role::Submitter)
    .verb(Verb::Change)
    .query(&[WITHIN, LIMIT, CURSOR])
    .answers(json::<Page<TemplateView>>()),
    get(
        Op::TemplateGet,
        ONE,
        Noun::Sandboxes,
        "Get a template's record",
    )
    .role(Role::Submitter)
    .verb(Verb::Change)
    .answers(json::<TemplateView>()),
    row(
        Method::Put,
        Op::TemplatePut,
        ONE,
        Noun::Sandboxes,
        "Create or replace a template's record",
    )
    .takes(json::<TemplateBody>()),
    row(
        Method::Delete,
        Op::TemplateDelete,
        ONE,
        Noun::Sandboxes,
        "Delete a template's record, so that its snapshots can expire",
    )
    .query(&[
        WITHIN,
        param(
            "if_version",
            ParamKind::Integer(1 << 53),
            "Delete only this version",
        ),
    ]),
];
