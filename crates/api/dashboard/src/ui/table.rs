//! Tables. The API filters, sorts and pages the rows; the table writes the links for that.

use askama::Template;
use askama::filters::HtmlSafe;

use super::{Cell, Filters};
use crate::urls::segment;
use crate::{PageContext, format};

#[derive(Clone, Debug)]
pub(crate) struct Column {
    label: String,
    class: String,
    sort_key: Option<String>,
    largest_first: bool,
}

impl Column {
    fn new(label: String, class: &str) -> Self {
        Self {
            label,
            class: class.to_owned(),
            sort_key: None,
            largest_first: false,
        }
    }

    pub(crate) fn text(label: impl ToString) -> Self {
        Self::new(label.to_string(), "text")
    }

    pub(crate) fn number(label: impl ToString) -> Self {
        Self {
            largest_first: true,
            ..Self::new(label.to_string(), "number")
        }
    }

    /// A column of sentences, which wrap.
    pub(crate) fn wide(label: impl ToString) -> Self {
        Self::new(label.to_string(), "wide")
    }

    /// Links the heading to `?sort=KEY&order=asc|desc`.
    pub(crate) fn sort(mut self, key: impl ToString) -> Self {
        self.sort_key = Some(key.to_string());
        self
    }

    /// Hides the column on narrow screens.
    pub(crate) fn secondary(mut self) -> Self {
        self.class.push_str(" secondary");
        self
    }

    fn heading(self, cx: &PageContext) -> Heading {
        let key = self.sort_key.as_deref();
        let order = cx
            .query("order")
            .filter(|_| key.is_some() && key == cx.query("sort"));
        let (sorted, next_order) = match order {
            Some("asc") => (Some("ascending"), "desc"),
            Some(_) => (Some("descending"), "asc"),
            None if self.largest_first => (None, "desc"),
            None => (None, "asc"),
        };
        Heading {
            href: key.map(|key| cx.here(&[("sort", key), ("order", next_order)])),
            sorted,
            label: self.label,
            class: self.class,
        }
    }
}

#[derive(Clone, Debug)]
struct Heading {
    label: String,
    class: String,
    href: Option<String>,
    sorted: Option<&'static str>,
}

#[derive(Clone, Debug)]
struct Row {
    id: String,
    /// Each cell with its column's class.
    cells: Vec<(String, Cell)>,
}

#[derive(Clone, Debug, Template)]
#[template(path = "ui/table.html")]
pub(crate) struct Table {
    cx: PageContext,
    id: String,
    label: String,
    headings: Vec<Heading>,
    rows: Vec<Row>,
    empty_text: String,
    total: Option<String>,
    first_page: Option<String>,
    next_page: Option<String>,
    toolbar: Option<Filters>,
}

impl HtmlSafe for Table {}

impl Table {
    /// `label` is the accessible name, and must be unique on the page.
    pub(crate) fn new(cx: &PageContext, label: impl ToString, columns: Vec<Column>) -> Self {
        let label = label.to_string();
        Self {
            cx: cx.clone(),
            id: format!("table-{}", segment(&label.to_lowercase().replace(' ', "-"))),
            label,
            headings: columns
                .into_iter()
                .map(|column| column.heading(cx))
                .collect(),
            rows: Vec::new(),
            empty_text: "Nothing to show.".to_owned(),
            total: None,
            first_page: None,
            next_page: None,
            toolbar: None,
        }
    }

    /// Sets the text that replaces a table without rows.
    pub(crate) fn empty(mut self, text: impl ToString) -> Self {
        self.empty_text = text.to_string();
        self
    }

    /// Sets the number of rows on all pages together.
    pub(crate) fn total(mut self, total: u64) -> Self {
        self.total = Some(format::count(total));
        self
    }

    /// Adds paging links, given the API's cursor for the next page.
    pub(crate) fn next(mut self, cursor: Option<String>) -> Self {
        self.first_page = self.cx.query("cursor").map(|_| self.cx.here(&[]));
        self.next_page = cursor.map(|cursor| self.cx.here(&[("cursor", &cursor)]));
        self
    }

    pub(crate) fn filters(mut self, filters: Filters) -> Self {
        self.toolbar = Some(filters);
        self
    }

    /// Adds a row. Live updates match rows by `key`.
    pub(crate) fn row(&mut self, key: impl ToString, cells: Vec<Cell>) {
        let classes = self.headings.iter().map(|heading| heading.class.clone());
        let cells = cells.into_iter().map(|cell| cell.checked(&self.cx));
        self.rows.push(Row {
            id: format!("{}-{}", self.id, segment(&key.to_string())),
            cells: classes.zip(cells).collect(),
        });
    }

    fn placeholder(&self) -> &str {
        if self.first_page.is_some() {
            "There are no more rows."
        } else if self
            .toolbar
            .as_ref()
            .is_some_and(|filters| filters.is_active() || self.cx.filter_problem().is_some())
        {
            "Nothing matches these filters."
        } else {
            &self.empty_text
        }
    }

    fn has_footer(&self) -> bool {
        let has_total = self.total.is_some() && !self.rows.is_empty();
        has_total || self.first_page.is_some() || self.next_page.is_some()
    }
}
