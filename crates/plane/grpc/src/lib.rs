//! The gRPC node service.
