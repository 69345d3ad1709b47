//! Conditional parameters, such as a `momentum` that applies only to `sgd`.

use serde::{Deserialize, Serialize};

use super::Plan;
use crate::points::Space;
use crate::sweep::Dimension;
use crate::values::{Values, get, values};

/// When a parameter is searched.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Condition {
    /// The parameter.
    pub parameter: String,
    /// Parameters before it, each with the values, as JSON, of which it must have one.
    pub when: Vec<(String, Vec<String>)>,
    /// Its value in other points; `None`: they lack it.
    pub otherwise: Option<String>,
}

impl Plan {
    /// The parameters that some points may lack.
    pub(crate) fn optional(&self, space: &Space) -> Vec<&str> {
        let given: Vec<Values> = self.given.iter().map(|point| values(point)).collect();
        let may_lack = |name: &&str| match space.iter().any(|(known, _)| known == name) {
            true => self
                .conditions
                .iter()
                .any(|c| c.parameter == *name && c.otherwise.is_none()),
            false => {
                self.method.own_parameter() != Some(name)
                    && given.iter().any(|point| get(point, name).is_none())
            }
        };
        self.parameters
            .iter()
            .map(String::as_str)
            .filter(may_lack)
            .collect()
    }

    /// The condition that keeps a parameter from being searched in a point.
    pub(super) fn unmet(&self, name: &str, point: &Values) -> Option<&Condition> {
        let holds = |(other, among): &(String, Vec<String>)| {
            get(point, other).is_some_and(|value| among.iter().any(|one| one == value))
        };
        let own = self.conditions.iter().find(|c| c.parameter == name);
        own.filter(|condition| !condition.when.iter().all(holds))
    }

    /// Adds to a point what it lacks of the space. `value` is asked, with its place, for each parameter that is searched there.
    pub(super) fn complete(
        &self,
        space: &Space,
        mut point: Values,
        mut value: impl FnMut(usize, &Dimension) -> String,
    ) -> Values {
        let given = point.len();
        for (n, (name, dimension)) in space.iter().enumerate() {
            if get(&point[..given], name).is_some() {
                continue;
            }
            let value = match self.unmet(name, &point) {
                Some(condition) => condition.otherwise.clone(),
                None => Some(value(n, dimension)),
            };
            point.extend(value.map(|value| (name.clone(), value)));
        }
        point
    }
}
