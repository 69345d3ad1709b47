//! Buttons that change something.

use std::hash::{DefaultHasher, Hash, Hasher};

use askama::Template;
use askama::filters::HtmlSafe;
use prism_api::Op;
use prism_types::Right;

use crate::PageContext;

/// A form with one button. It renders as nothing if the user's token does not allow it.
#[derive(Clone, Debug, Template)]
#[template(path = "ui/action.html")]
pub(crate) struct Action {
    op: Op,
    is_allowed: bool,
    applies: bool,
    label: String,
    url: String,
    primary: bool,
    question: Option<String>,
    impact_url: Option<String>,
    hidden: Vec<(String, String)>,
    numbers: Vec<NumberField>,
}

#[derive(Clone, Debug)]
struct NumberField {
    name: String,
    label: String,
    value: String,
}

impl HtmlSafe for Action {}

impl Action {
    pub(crate) fn new(cx: &PageContext, op: Op, label: impl ToString, url: String) -> Self {
        Self {
            op,
            is_allowed: cx.can(op),
            applies: true,
            label: label.to_string(),
            url,
            primary: false,
            question: None,
            impact_url: None,
            hidden: Vec::new(),
            numbers: Vec::new(),
        }
    }

    /// Hides the action unless the resource's state and owner permit it.
    pub(crate) fn when(mut self, applies: bool) -> Self {
        self.applies &= applies;
        self
    }

    /// Uses the user's role in the resource's namespace instead of the selected one.
    pub(crate) fn within(mut self, cx: &PageContext, namespace: &str) -> Self {
        self.is_allowed = cx.can_in(self.op, namespace);
        self
    }

    /// Hides the action unless the token has the resource's `required_rights`.
    pub(crate) fn needing(self, cx: &PageContext, rights: Option<&[Right]>) -> Self {
        self.when(cx.has_rights(rights))
    }

    /// Asks before submitting.
    pub(crate) fn confirm(mut self, question: impl ToString) -> Self {
        self.question = Some(question.to_string());
        self
    }

    /// Lists the effects on stored data in the confirmation. `name` identifies the resource.
    pub(crate) fn with_impact(mut self, cx: &PageContext, name: impl ToString) -> Self {
        let name = name.to_string();
        let query = [("operation", self.op.name()), ("name", name.as_str())];
        self.impact_url = Some(cx.url_with("/ui/data-impact", &query));
        self
    }

    pub(crate) fn hidden(mut self, name: &str, value: impl ToString) -> Self {
        self.hidden.push((name.to_owned(), value.to_string()));
        self
    }

    pub(crate) fn number(mut self, name: &str, label: &str, value: impl ToString) -> Self {
        self.numbers.push(NumberField {
            name: name.to_owned(),
            label: label.to_owned(),
            value: value.to_string(),
        });
        self
    }

    pub(crate) fn primary(mut self) -> Self {
        self.primary = true;
        self
    }

    /// Identifies the effect, so that a live update cannot turn an open confirmation into that of
    /// another action.
    fn id(&self) -> String {
        let mut hasher = DefaultHasher::new();
        (&self.label, &self.url, &self.hidden).hash(&mut hasher);
        format!("action-{:x}", hasher.finish())
    }
}
