// Turns each request of a model into a step.

import { gateway } from "ai";

import type { Attempt } from "../attempt.ts";
import type { PromptMessage } from "./denials.ts";
import { type HostedOptions, hostedPolicies } from "./hosted.ts";
import { type ChunkTimeouts, type Part, charge, endedEarly, readParts, withUrl } from "./parts.ts";
import type { Run } from "./run.ts";

export type ModelKind = "languageModel" | "embeddingModel" | "imageModel" | "rerankingModel";

interface Response {
  content?: Part[];
  stream?: ReadableStream<Part>;
  usage?: unknown;
  providerMetadata?: unknown;
  request?: unknown;
  response?: { timestamp?: Date; headers?: unknown; body?: unknown };
}

type Send = (options: HostedOptions & { abortSignal?: AbortSignal; prompt?: PromptMessage[] | string }) => PromiseLike<Response>;

const REQUESTS = ["doGenerate", "doStream", "doEmbed", "doRerank"];
const originals = new WeakMap<object, object>();

/** Wraps a model of any version of the provider interface, or one that the default provider knows by name. */
export function durableModel(run: Run, given: unknown, kind: ModelKind, limits: ChunkTimeouts = {}): unknown {
  const provider = (globalThis.AI_SDK_DEFAULT_PROVIDER ?? gateway) as unknown as Record<ModelKind, (id: string) => object>;
  const resolved = typeof given === "string" ? provider[kind](given) : given;
  // The library has the better error for this.
  if (typeof resolved !== "object" || resolved === null) return resolved;
  const model = (originals.get(resolved) ?? resolved) as Record<string | symbol, unknown>;
  const request = (method: string): Send => {
    const send = (options: object) => (model[method] as Send)(options);
    return async (original) => {
      const options = run.withCorrectedDenials(original);
      const { parts, ...response } = await run.request({
        label: "model",
        preview: JSON.stringify(model.modelId ?? ""),
        signal: options.abortSignal,
        hosted: hostedPolicies(options, run.toolPolicies),
        send: async (attempt, abortSignal, accepted) => {
          const response = await send({ ...options, abortSignal });
          accepted();
          return recordable(run, attempt, response, limits, String(model.provider));
        },
      });
      run.noteRequests(parts ?? response.content);
      const restored = (all: Part[]) => all.map((part) => withUrl(part, (url) => new URL(url)));
      if (parts) return { ...response, stream: ReadableStream.from(restored(parts)) as ReadableStream<Part> };
      return response.content ? { ...response, content: restored(response.content) } : response;
    };
  };
  // The target is not the model, which may be frozen or have private fields.
  const durable = new Proxy(Object.create(model) as object, {
    get(_, key) {
      const value = model[key];
      if (typeof value !== "function") return value;
      return typeof key === "string" && REQUESTS.includes(key) ? request(key) : (value.bind(model) as unknown);
    },
  });
  originals.set(durable, model);
  return durable;
}

/** Leaves out the raw HTTP exchange, which would store the whole conversation again with each request. */
async function recordable(
  run: Run,
  attempt: Attempt,
  given: Response,
  limits: ChunkTimeouts,
  provider: string,
): Promise<Response & { parts?: Part[] }> {
  const { stream, content, response, ...rest } = given;
  const stored = (all: Part[]) => all.map((part) => withUrl(part, String));
  if (stream) {
    const parts = await readParts(stream, attempt, limits, run.scope.session.environment.directory !== undefined);
    if (endedEarly(parts, provider)) throw new Error("the model's stream ended before its response was complete");
    return { parts: stored(parts) };
  }
  charge(attempt, rest);
  const metadata = { ...response, timestamp: response?.timestamp ?? new Date(), headers: undefined, body: undefined };
  return { ...rest, request: undefined, content: content && stored(content), response: metadata };
}
