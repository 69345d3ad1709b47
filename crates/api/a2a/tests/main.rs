//! Tests of the A2A frontend against a scripted API.

mod approvals;
mod card;
mod messages;
mod requests;
mod scripted_api;
mod streams;
mod tasks;
