//! Types for metering calls to model APIs, from the spec to the leader's totals.

mod admission;
mod api;
mod call;
mod origin;
mod price;
mod usage;

pub use admission::{
    Admission, AdmissionRequest, CallRefusal, MeterSnapshot, ModelTerms, OpenCall, RefusalCause,
    Reservation, UsageReceipt,
};
pub use api::{ModelApi, ModelBudget, ModelProvider};
pub use call::{
    CallBodies, CallContext, CallId, CallList, CallMetering, CallQuery, ModelCall, ModelOperation,
};
pub use origin::{ModelOrigin, ModelUrlError};
pub use price::{CallBounds, ModelPrice, PriceOverrides, TokenRates};
pub use usage::{ModelSpend, NanoUsd, TokenCounts};
