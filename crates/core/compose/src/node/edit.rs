//! Construction and modification of nodes.

use super::{ComposeNode, NodeMap, NodeValue};

impl From<&str> for NodeValue {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}

impl From<String> for NodeValue {
    fn from(text: String) -> Self {
        Self::String(text)
    }
}

impl From<bool> for NodeValue {
    fn from(value: bool) -> Self {
        Self::Bool(value)
    }
}

impl From<i64> for NodeValue {
    fn from(value: i64) -> Self {
        Self::Int(value)
    }
}

impl From<NodeMap> for NodeValue {
    fn from(map: NodeMap) -> Self {
        Self::Map(map)
    }
}

impl From<Vec<ComposeNode>> for NodeValue {
    fn from(items: Vec<ComposeNode>) -> Self {
        Self::List(items)
    }
}

impl ComposeNode {
    /// Creates another node at this node's position.
    pub(crate) fn derive(&self, value: impl Into<NodeValue>) -> Self {
        Self::new(value.into(), self.location.clone())
    }

    /// Returns the entries, after replacing any other kind of value with an empty mapping.
    pub(crate) fn make_map(&mut self) -> &mut NodeMap {
        if self.as_map().is_none() {
            self.value = NodeMap::new().into();
        }
        match &mut self.value {
            NodeValue::Map(map) => map,
            _ => unreachable!("the value was just made a mapping"),
        }
    }

    pub(crate) fn set(&mut self, key: &str, value: impl Into<NodeValue>) {
        let node = self.derive(value);
        self.make_map().insert(key.to_owned(), node);
    }

    /// Returns the entry under `key`, which is set to `value` if it is absent.
    pub(crate) fn or_insert(&mut self, key: &str, value: impl Into<NodeValue>) -> &mut Self {
        let node = self.derive(value);
        self.make_map().entry(key.to_owned()).or_insert(node)
    }

    pub(crate) fn section(&mut self, key: &str) -> &mut Self {
        self.or_insert(key, NodeMap::new())
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.get(key).is_some()
    }

    pub(crate) fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        match &mut self.value {
            NodeValue::Map(map) => map.get_mut(key),
            _ => None,
        }
    }

    pub(crate) fn remove(&mut self, key: &str) -> Option<Self> {
        match &mut self.value {
            NodeValue::Map(map) => map.remove(key),
            _ => None,
        }
    }

    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&str, &mut Self) -> bool) {
        if let NodeValue::Map(map) = &mut self.value {
            map.retain(|key, node| keep(key, node));
        }
    }

    pub(crate) fn entries_mut(&mut self) -> impl Iterator<Item = (&String, &mut Self)> {
        let map = match &mut self.value {
            NodeValue::Map(map) => Some(map),
            _ => None,
        };
        map.into_iter().flatten()
    }

    pub(crate) fn children(&self) -> impl Iterator<Item = &Self> {
        self.items()
            .iter()
            .chain(self.entries().map(|(_, node)| node))
    }

    pub(crate) fn children_mut(&mut self) -> Vec<&mut Self> {
        match &mut self.value {
            NodeValue::Map(map) => map.values_mut().collect(),
            NodeValue::List(items) => items.iter_mut().collect(),
            _ => Vec::new(),
        }
    }

    /// Returns the nodes at a dotted path, in which `*` matches every entry or item.
    pub(crate) fn select(&mut self, pattern: &str) -> Vec<&mut Self> {
        pattern
            .split('.')
            .fold(vec![self], |nodes, step| match step {
                "*" => nodes.into_iter().flat_map(Self::children_mut).collect(),
                key => nodes
                    .into_iter()
                    .filter_map(|node| node.get_mut(key))
                    .collect(),
            })
    }

    pub(crate) fn text(&self) -> &str {
        self.as_str().unwrap_or_default()
    }

    /// Reports whether the value is null, false, zero or empty.
    pub(crate) fn is_zero(&self) -> bool {
        match &self.value {
            NodeValue::Bool(value) => !value,
            NodeValue::Int(value) => *value == 0,
            NodeValue::Float(value) => *value == 0.0,
            NodeValue::String(text) => text.is_empty(),
            _ => self.children().next().is_none(),
        }
    }
}
