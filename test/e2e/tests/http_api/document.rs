//! `/openapi.json` is held to the server by generated clients and by a fuzzer.

use super::bash;
