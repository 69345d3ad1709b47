//! The document around a page's body: its head, navigation, title and actions.

use std::fmt::Display;

use askama::Template;
use axum::http::StatusCode;
use axum::response::{Html, IntoResponse, Response};
use prism_api::Op;

use super::navigation::{self, Navigation};
use super::{Action, Badge, Link, Tabs};
use crate::{PageContext, PageError, PageResult, format};

const BASE_STYLES: [&str; 5] = [
    "css/theme.css",
    "css/layout.css",
    "css/controls.css",
    "css/components.css",
    "css/table.css",
];

#[derive(Debug, Default)]
#[must_use]
pub(crate) struct Layout {
    title: String,
    subtitle: String,
    crumbs: Vec<Link>,
    badges: Vec<Badge>,
    links: Vec<Link>,
    actions: Vec<Action>,
    tabs: Option<Tabs>,
    topics: Option<String>,
    assets: Vec<&'static str>,
    status: StatusCode,
}

#[derive(Template)]
#[template(path = "ui/head.html")]
struct Head {
    base: String,
    title: String,
    styles: Vec<String>,
    scripts: Vec<String>,
}

#[derive(Template)]
#[template(path = "ui/layout.html")]
struct Document {
    head: Head,
    navigation: Navigation,
    page: Layout,
    body: String,
    filter_problem: Option<String>,
    feed_url: String,
    rendered: String,
    time_zone: String,
}

#[derive(Template)]
#[template(path = "ui/standalone.html")]
struct Standalone {
    head: Head,
    body: String,
}

impl Head {
    fn new(base: &str, title: &str, assets: &[&str]) -> Self {
        let (styles, scripts) = [BASE_STYLES.as_slice(), &["js/shell.js"], assets]
            .concat()
            .into_iter()
            .map(|path| format!("{base}/ui/assets/{path}"))
            .partition(|url| url.ends_with(".css"));
        Self {
            base: base.to_owned(),
            title: title.to_owned(),
            styles,
            scripts,
        }
    }
}

impl Layout {
    pub(crate) fn new(title: impl ToString) -> Self {
        Self {
            title: title.to_string(),
            ..Self::default()
        }
    }

    /// Adds a breadcrumb after that of the section.
    pub(crate) fn crumb(mut self, label: impl ToString, href: String) -> Self {
        self.crumbs.push(Link::new(label, href, false));
        self
    }

    pub(crate) fn subtitle(mut self, text: impl ToString) -> Self {
        self.subtitle = text.to_string();
        self
    }

    pub(crate) fn badge(mut self, badge: Badge) -> Self {
        self.badges.push(badge);
        self
    }

    pub(crate) fn action(mut self, action: Action) -> Self {
        self.actions.push(action);
        self
    }

    /// Adds a link beside the actions, unless it leads to a section that the user may not see.
    pub(crate) fn link(mut self, label: impl ToString, href: String) -> Self {
        self.links.push(Link::new(label, href, false));
        self
    }

    /// Like [`Self::link`], for a page that needs more than access to its section.
    pub(crate) fn link_for(
        self,
        cx: &PageContext,
        op: Op,
        label: impl ToString,
        href: String,
    ) -> Self {
        match cx.can(op) {
            true => self.link(label, href),
            false => self,
        }
    }

    pub(crate) fn tabs(mut self, tabs: Tabs) -> Self {
        self.tabs = Some(tabs);
        self
    }

    /// Updates the page when the change feed reports one of these space-separated topics.
    pub(crate) fn live(mut self, topics: &str) -> Self {
        self.topics = Some(topics.to_owned());
        self.asset("js/live.js")
    }

    /// Loads a style sheet or script from `assets/`.
    pub(crate) fn asset(mut self, path: &'static str) -> Self {
        self.assets.push(path);
        self
    }

    pub(crate) fn status(mut self, status: StatusCode) -> Self {
        self.status = status;
        self
    }

    /// Takes the status of the error that a form shows, if there is one.
    pub(crate) fn status_of(self, error: Option<&PageError>) -> Self {
        self.status(error.map_or(StatusCode::OK, |it| it.status))
    }

    /// `body` is inserted as HTML, so it must be a template or a component.
    pub(crate) fn render(mut self, cx: &PageContext, body: &dyn Display) -> PageResult {
        if let Some(parent) = navigation::parent(cx) {
            self.crumbs.insert(0, parent);
        }
        self.links
            .retain(|link| navigation::is_reachable(cx, &link.href));
        let document = Document {
            filter_problem: cx.filter_problem().map(format::capitalize),
            head: Head::new(&cx.location().base, &self.title, &self.assets),
            navigation: Navigation::new(cx),
            page: self,
            body: body.to_string(),
            feed_url: cx.url("/ui/live"),
            rendered: cx.time(cx.now()),
            time_zone: cx.time_zone().to_owned(),
        };
        Ok((document.page.status, Html(document.render()?)).into_response())
    }
}

/// Renders a page without navigation, for a visitor who is not logged in.
pub(crate) fn standalone(
    base_path: &str,
    title: &str,
    assets: &[&str],
    body: &dyn Display,
) -> Response {
    let document = Standalone {
        head: Head::new(base_path, title, assets),
        body: body.to_string(),
    };
    document
        .render()
        .map(Html)
        .map_err(PageError::from)
        .into_response()
}
