//! The rows about webhooks. A URL may be a credential, so viewers see none.

use prism_types::Noun;

use crate::route::{Method, Op, Route, json};
use crate::row::{CURSOR, LIMIT, NAMESPACE, get, post, row};
use crate::{Page, Role, WebhookBody, WebhookTested, WebhookView};

const ONE: &str = "/api/v1/webhooks/{name}";

pub(super) const ROUTES: &[Route] = &[
    get(
        Op::WebhookList,
        "/api/v1/webhooks",
        Noun::Webhooks,
        "webhooks, by namespace and name",
    )
    .role(Role::Submitter)
    .query(&[LIMIT, CURSOR, NAMESPACE])
    .answers(json::<Page<WebhookView>>()),
    get(
        Op::WebhookGet,
        ONE,
        Noun::Webhooks,
        "a webhook, and how its messages fare",
    )
    .role(Role::Submitter)
    .answers(json::<WebhookView>()),
    row(
        Method::Put,
        Op::WebhookPut,
        ONE,
        Noun::Webhooks,
        "have events of a namespace posted to a URL from now on",
    )
    .takes(json::<WebhookBody>())
    .answers(json::<WebhookView>()),
    row(
        Method::Delete,
        Op::WebhookRemove,
        ONE,
        Noun::Webhooks,
        "remove a webhook, with what it was yet to be told",
    ),
    post(
        Op::WebhookTest,
        "/api/v1/webhooks/{name}/test",
        Noun::Webhooks,
        "send it a message of kind webhook.test, once",
    )
    .answers(json::<WebhookTested>()),
];
