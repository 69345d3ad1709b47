// The errors of the test runner.

import { PrismError } from "../errors.ts";

/** The agents cannot do what the test waits for. */
export class Stuck extends PrismError {
  override name = "Stuck";
}

/** A program used something that the runner does not model. */
export class Unsupported extends PrismError {
  override name = "Unsupported";
}

/** The agent failed, was cancelled or is parked. `cause` is the last error that its code threw. */
export class AgentFailed extends PrismError {
  override name = "AgentFailed";
}
