// Lets an upgraded program follow its old path while it replays old steps.

import { LocalStep } from "./local.ts";
import { perform } from "./perform.ts";
import { type Scope, currentScope } from "./scope.ts";
import { type Json, decode, digest, encode } from "./values.ts";

// The options of a step without effects, which an upgrade may add or remove.
const BOOKKEEPING = { on_crash: "retry", max_attempts: 10, writes: false, preview: "", skippable: true };

/**
 * Returns false while replaying steps that were recorded before this call was added, and then true.
 * Each call is recorded, so in a loop the old turns keep the old path and later turns take the new one.
 */
export function patched(name: string): Promise<boolean> {
  return patchedIn(currentScope(), name);
}

function patchedIn(scope: Scope, name: string, skippable = false): Promise<boolean> {
  const request = { ...scope.identify("patched", "", `patched.${name}`), input: digest(name), patch: true, preview: "", skippable };
  return perform({ kind: "barrier", scope, name: request.name, run: () => scope.session.connection.poll(request) }, Boolean);
}

/**
 * Records `value`, and returns the recorded value on a replay. Call it once in each turn.
 * `before` is the value for the turns that ran before an upgrade added this call.
 */
export async function pin<Value>(name: string, value: Value, options: { before?: NoInfer<Value> } = {}): Promise<Value> {
  const scope = currentScope();
  const { history } = scope.session;
  const before = "before" in options ? encode(options.before, "before") : undefined;
  const record = { value: encode(value, `${name}: value`), added: false };
  const request = { ...scope.identify("pin", "", `pin.${name}`), ...BOOKKEEPING, input: digest(name) };
  if (!history.sequences.has(request.name) && !scope.attempt && history.isAhead()) {
    record.added = !(await patchedIn(scope.child(`${request.name}.added`), name, true));
    if (record.added && before !== undefined) record.value = before;
  }
  // A pin that is added to an old turn finishes late, so it takes no place in the order of outcomes.
  const step = new LocalStep(scope, { request, body: () => record }, "barrier");
  const stored = await perform(step, (result) => result as Record<string, Json>);
  // `before` also corrects an upgrade that added the call and changed the value at once.
  return decode(stored.added && before !== undefined ? before : (stored.value ?? null)) as Value;
}
