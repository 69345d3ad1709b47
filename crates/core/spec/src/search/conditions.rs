//! Conditional parameters, such as a `momentum` that applies only to `sgd`.

use serde::{Deserialize, Serialize};

use super::Plan;
use crate::points::Space;
use crate::sweep::Dimension;
use crate::values::{Values, get, values};

/// The condition under which a parameter is searched.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Condition {
    /// The conditional parameter's name.
    pub parameter: String,
    /// Earlier parameters, each with the JSON values that satisfy the condition.
    pub when: Vec<(String, Vec<String>)>,
    /// The value to use if the condition is not met. `None` omits the parameter.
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
                self.method.injected_parameter() != Some(name)
                    && given.iter().any(|point| get(point, name).is_none())
            }
        };
        self.parameters
            .iter()
            .map(String::as_str)
            .filter(may_lack)
            .collect()
    }

    /// Returns the parameter's condition if `point` does not satisfy it.
    pub(super) fn unmet(&self, name: &str, point: &Values) -> Option<&Condition> {
        let holds = |(other, allowed): &(String, Vec<String>)| {
            get(point, other).is_some_and(|value| allowed.iter().any(|one| one == value))
        };
        let found = self.conditions.iter().find(|c| c.parameter == name);
        found.filter(|condition| !condition.when.iter().all(holds))
    }

    /// Fills in a point's missing parameters. Calls `value` with the index and dimension of each
    /// one whose condition is met.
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
