// The promises that the SDK returns.

import { ignore } from "./errors.ts";

/** The result of a step, action or fiber that has started. */
export interface Pending<T> extends Promise<T> {
  /** Cancels the work for good, which then rejects with `StepCancelled`. Returns false if it has already settled. */
  cancel(): boolean;
}

/** Adds `cancel`. A program may await a step long after it has failed, so its rejection counts as handled. */
export function pending<T>(promise: Promise<T>, cancel: () => boolean): Pending<T> {
  promise.catch(ignore);
  return Object.assign(promise, { cancel });
}
