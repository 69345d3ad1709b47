//! Routes for webhooks. Viewers have no access because a URL may contain a credential.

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
        "List webhooks, sorted by namespace and name",
    )
    .role(Role::Submitter)
    .query(&[LIMIT, CURSOR, NAMESPACE])
    .answers(json::<Page<WebhookView>>()),
    get(
        Op::WebhookGet,
        ONE,
        Noun::Webhooks,
        "Get a webhook and its delivery status",
    )
    .role(Role::Submitter)
    .answers(json::<WebhookView>()),
    row(
        Method::Put,
        Op::WebhookPut,
        ONE,
        Noun::Webhooks,
        "Create or replace a webhook that posts a namespace's future events to a URL",
    )
    .takes(json::<WebhookBody>())
    .answers(json::<WebhookView>()),
    row(
        Method::Delete,
        Op::WebhookRemove,
        ONE,
        Noun::Webhooks,
        "Delete a webhook and its pending messages",
    ),
    post(
        Op::WebhookTest,
        "/api/v1/webhooks/{name}/test",
        Noun::Webhooks,
        "Send one `webhook.test` message",
    )
    .answers(json::<WebhookTested>()),
];
