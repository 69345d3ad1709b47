// The agent's directory and SQLite file, which recover together with the journal.

import { existsSync } from "node:fs";
import type { DatabaseSync } from "node:sqlite";

import { UsageError, ignore } from "./errors.ts";
import { barrier } from "./perform.ts";
import { currentScope, readingScope } from "./scope.ts";

/** Returns the agent's directory. Use it only inside steps: other code runs again in a replay, with the newest files. */
export function directory(): string {
  const path = readingScope().session.environment.directory;
  if (!path) throw new UsageError("an external agent has no directory; keep its state in a stash");
  return path;
}

/**
 * Runs a synchronous function in a transaction on `agent.db`, which is rolled back if the function throws.
 * Call it in a step, or in a read-only method.
 */
export function db<Result>(transaction: (database: DatabaseSync) => Result): Result {
  const { attempt, reading } = readingScope();
  if (!attempt && !reading) throw new UsageError("a replay would repeat this use of the database; move it into a step");
  attempt?.checkOpen("db");
  return transact(directory(), reading, transaction);
}

export function transact<Result>(directory: string, readOnly: boolean, transaction: (database: DatabaseSync) => Result): Result {
  const path = `${directory}/agent.db`;
  // Loading the module takes time and prints a warning, so only its users do.
  const sqlite = process.getBuiltinModule("node:sqlite");
  const database = new sqlite.DatabaseSync(readOnly && !existsSync(path) ? ":memory:" : path, { readOnly });
  try {
    // Recovery uses the saved version, never this node's copy.
    database.exec("PRAGMA synchronous = OFF; BEGIN");
    const result = transaction(database);
    if (result instanceof Promise) {
      result.catch(ignore);
      throw new UsageError("the function of `db` returned a promise; await other work before or after the transaction");
    }
    if (database.isTransaction) database.exec("COMMIT");
    return result;
  } finally {
    database.close();
  }
}

/** Saves the directory now. */
export async function checkpoint(): Promise<void> {
  const scope = currentScope();
  directory();
  scope.checkCanSave("a checkpoint");
  await barrier(scope, () => scope.session.connection.send("checkpoint", {}));
}
