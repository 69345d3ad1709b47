//! Reads URL-encoded forms.

use std::fmt::Display;
use std::str::FromStr;

use axum::extract::{FromRequest, Request};
use percent_encoding::percent_decode;

use crate::{PageError, PageResult};

/// The fields of a form.
#[derive(Clone, Debug, Default)]
pub(crate) struct FormData(Vec<(String, String)>);

impl FormData {
    pub(crate) fn decode(bytes: &[u8]) -> PageResult<Self> {
        // The parser would replace invalid bytes silently.
        if percent_decode(bytes).decode_utf8().is_err() {
            return Err(PageError::invalid("the form is not valid UTF-8"));
        }
        Ok(Self(
            url::form_urlencoded::parse(bytes).into_owned().collect(),
        ))
    }

    /// Adds a field's initial value.
    pub(crate) fn with(mut self, name: &str, value: Option<impl ToString>) -> Self {
        self.0
            .extend(value.map(|value| (name.to_owned(), value.to_string())));
        self
    }

    /// Returns a field's text, which is empty if the field is absent.
    pub(crate) fn get(&self, name: &str) -> &str {
        let found = self.0.iter().find(|(key, _)| key == name);
        found.map_or("", |(_, value)| value.as_str())
    }

    /// Returns all fields in the order in which the browser sent them.
    pub(crate) fn fields(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Returns every value of a repeated field, such as a group of checkboxes.
    pub(crate) fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        let named = self.0.iter().filter(move |(key, _)| key == name);
        named.map(|(_, value)| value.as_str())
    }

    /// Returns a field's trimmed text with the line breaks as typed, unless it is blank.
    pub(crate) fn text(&self, name: &str) -> Option<String> {
        Some(self.get(name).trim().replace("\r\n", "\n")).filter(|text| !text.is_empty())
    }

    pub(crate) fn parse<T: FromStr<Err: Display>>(&self, name: &str) -> PageResult<T> {
        let parsed = self.get(name).trim().parse::<T>();
        parsed.map_err(|error| PageError::invalid(format!("invalid {name}: {error}")))
    }

    /// Parses a field that may be left blank.
    pub(crate) fn optional<T: FromStr<Err: Display>>(&self, name: &str) -> PageResult<Option<T>> {
        match self.get(name).trim() {
            "" => Ok(None),
            _ => self.parse::<T>(name).map(Some),
        }
    }
}

impl<S: Sync> FromRequest<S> for FormData {
    type Rejection = PageError;

    async fn from_request(request: Request, _: &S) -> PageResult<Self> {
        let body = crate::body::read(request.into_body()).await?;
        Self::decode(&body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blank_field_is_absent_and_an_invalid_one_is_named() {
        let form = FormData::decode(b"a=+3+&b=+&replicas=many").unwrap();
        assert_eq!(form.optional::<u32>("a").unwrap(), Some(3));
        assert_eq!(form.optional::<u32>("b").unwrap(), None);
        let error = form.optional::<u32>("replicas").unwrap_err();
        assert!(error.message.contains("replicas"));
    }

    #[test]
    fn other_encodings_are_refused() {
        assert_eq!(FormData::decode(b"a=%C3%A9").unwrap().get("a"), "é");
        assert!(FormData::decode(b"a=%E9").is_err());
    }
}
