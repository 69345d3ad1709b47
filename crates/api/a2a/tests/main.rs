//! Tests of the A2A frontend.
