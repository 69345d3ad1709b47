//! The routes of model calls, budgets and prices.

use super::{budgets, calls, prices};
use crate::handlers;
use crate::service::Handler;

pub(crate) static HANDLERS: &[Handler] = handlers! { |app, request|
    ModelCallList => calls::list(app, &request),
    ModelCallGet => calls::get(app, &request),
    ModelBudgetGet => budgets::get(app, &request),
    ModelBudgetSet => budgets::set(app, &request),
    ModelPriceList => prices::list(app, &request),
    ModelPriceSet => prices::set(app, &request),
    ModelPriceRemove => prices::remove(app, &request),
};
