// Runs a program in a process that Prism started, or as an external agent.

import { keepAwake } from "./activity.ts";
import { Cancelled, StepCancelled, Stopped, UsageError } from "./errors.ts";
import { type Entry, connect, drive } from "./program.ts";
import { ReplayOutput, isLog } from "./replay-output.ts";
import type { Session } from "./session.ts";
import { type ServerOptions, serverTransport, socketTransport } from "./transport.ts";

export interface ExternalOptions extends ServerOptions {
  /** The name of an agent with `external: true`, which this process then runs. */
  external: string;
  /** The version of the code. Without one, each start counts as an upgrade. Default: `PRISM_AGENT_VERSION`. */
  version?: string;
}

const entries: Entry[] = [];

/** Lets sub-agents find `entry` by name. */
export function register(entry: Entry): void {
  if (typeof entry.name !== "string" || !entry.name) throw new UsageError('an agent needs a name, as in agent("main", async () => ...)');
  entries.push(entry);
}

function find(name: string): Entry {
  const [entry, other] = entries.filter((known) => known.name === name);
  if (!entry) throw new UsageError(`the program has no agent ${name}; define or import it before calling run()`);
  if (other) throw new UsageError(`the program defines two agents named ${name}; rename one`);
  return entry;
}

function log(message: string, error?: unknown): void {
  console.error(`prism: ${message}`);
  if (error !== undefined) console.error(error);
}

export async function launch(entry: Entry, options?: ExternalOptions): Promise<unknown> {
  if (!options) return launchHosted(entry);
  const version = options.version ?? process.env.PRISM_AGENT_VERSION;
  return drive(entry, await connect(entry, serverTransport(options.external, options), { log }, version));
}

function filterOutput(session: Session): void {
  const { history, started, connection } = session;
  const output = new ReplayOutput(history, history.stepsAhead(started.stashes), [process.stdout, process.stderr].filter(isLog));
  session.output = output;
  connection.onNewWork = () => output.end();
  process.once("exit", () => output.end());
}

async function launchHosted(main: Entry): Promise<unknown> {
  const { PRISM_AGENT_SOCKET: socket, PRISM_AGENT_ENTRY: spawned, ...env } = process.env;
  if (!socket) throw new UsageError("this code is not running in an agent; start it with `prismctl agent run`");
  const entry = spawned ? find(spawned) : main;
  const environment = { directory: env.PRISM_AGENT_DIR, type: env.PRISM_AGENT_TYPE, key: env.PRISM_AGENT_KEY, log };
  const session = await connect(entry, socketTransport(socket), environment, env.PRISM_AGENT_VERSION);
  filterOutput(session);
  keepAwake(session.connection, () => [...session.dispatcher.waiters].find(({ sent, name, reply }) => sent && name && !reply)?.name);
  const unhandled = (error: unknown) => {
    if (!(error instanceof Cancelled || error instanceof StepCancelled)) session.fail(error);
  };
  process.on("unhandledRejection", unhandled);
  // Node would exit with status 0, which completes an agent.
  process.once("beforeExit", () => session.fail(new UsageError("the program awaits a promise that can never settle")));
  try {
    const result = await drive(entry, session);
    process.off("unhandledRejection", unhandled);
    // The code after `run` expects the parent's result.
    return spawned ? process.exit(0) : result;
  } catch (error) {
    if (error instanceof Stopped) log(error.message);
    process.exit(error instanceof Cancelled ? 0 : 1);
  }
}
