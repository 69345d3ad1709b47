//! The filters above a table. Their values are query parameters.

use askama::Template;
use askama::filters::HtmlSafe;

use super::Tabs;
use crate::{PageContext, format};

#[derive(Clone, Debug, Template)]
#[template(path = "ui/filters.html")]
pub(crate) struct Filters {
    url: String,
    /// Parameters without a field, which submitting the form must keep.
    hidden: Vec<(String, String)>,
    fields: Vec<Field>,
    tabs: Vec<Tabs>,
}

#[derive(Clone, Debug)]
struct Field {
    param: String,
    label: String,
    value: String,
    /// `None` for free text.
    choices: Option<Vec<Choice>>,
}

#[derive(Clone, Debug)]
struct Choice {
    value: String,
    label: String,
    selected: bool,
}

impl HtmlSafe for Filters {}

impl Filters {
    pub(crate) fn new(cx: &PageContext) -> Self {
        let location = cx.location();
        let mut hidden = location.query.clone();
        hidden.retain(|(name, _)| name != "cursor");
        Self {
            url: format!("{}{}", location.base, location.path),
            hidden,
            fields: Vec::new(),
            tabs: Vec::new(),
        }
    }

    pub(crate) fn search(mut self, param: &str, label: &str) -> Self {
        let field = self.take_field(param, label);
        self.fields.push(field);
        self
    }

    /// Like [`Self::search`], for a filter that only links set. It appears while it has a value.
    pub(crate) fn linked(self, param: &str, label: &str) -> Self {
        match self.hidden.iter().any(|(name, _)| name == param) {
            true => self.search(param, label),
            false => self,
        }
    }

    pub(crate) fn select(
        mut self,
        param: &str,
        label: &str,
        values: impl IntoIterator<Item: ToString>,
    ) -> Self {
        let mut field = self.take_field(param, label);
        let mut values: Vec<String> = values.into_iter().map(|value| value.to_string()).collect();
        // A link can set a value that the menu lacks, and "All" would then be untrue.
        if !field.value.is_empty() && !values.contains(&field.value) {
            values.push(field.value.clone());
        }
        let choices = values.into_iter().map(|value| Choice {
            label: match value.contains(char::is_lowercase) {
                true => value.clone(),
                false => format::state(&value),
            },
            selected: value == field.value,
            value,
        });
        field.choices = Some(choices.collect());
        self.fields.push(field);
        self
    }

    pub(crate) fn tabs(mut self, tabs: Tabs) -> Self {
        self.tabs.push(tabs);
        self
    }

    pub(super) fn is_active(&self) -> bool {
        self.fields.iter().any(|field| !field.value.is_empty())
    }

    fn take_field(&mut self, param: &str, label: &str) -> Field {
        let given = self
            .hidden
            .extract_if(.., |(name, _)| name.as_str() == param);
        let values: Vec<String> = given.map(|(_, value)| value).collect();
        Field {
            param: param.to_owned(),
            label: label.to_owned(),
            value: values.join(","),
            choices: None,
        }
    }
}
