// Rewrites the options of a call, so that the library's own loop runs on steps.

import { wrapLanguageModel } from "ai";

import { ignore } from "../errors.ts";
import { type Download, durableDownload } from "./downloads.ts";
import { durableModel } from "./models.ts";
import type { ChunkTimeouts } from "./parts.ts";
import type { CallOptions, Run } from "./run.ts";
import { durableTools } from "./tools.ts";

type PrepareStep = (step: unknown) => Promise<{ model?: unknown } | undefined>;

export function durableOptions(run: Run, options: CallOptions): CallOptions {
  const { model, tools, timeout, maxRetries } = options;
  // The library gets a response only once it is whole, so the step enforces the limits on chunks.
  const limits: ChunkTimeouts = typeof timeout === "object" ? { ...timeout } : {};
  const prepare = (options.prepareStep ?? options.experimental_prepareStep) as PrepareStep | undefined;
  const prepareStep: PrepareStep = async (step) => {
    const prepared = await prepare?.(step);
    return prepared?.model ? { ...prepared, model: durableModel(run, prepared.model, "languageModel", limits) } : prepared;
  };
  run.maxRetries = maxRetries;
  return {
    ...options,
    model: durableModel(run, model, "languageModel", limits),
    ...(tools ? { tools: durableTools(run, tools as never) } : {}),
    ...(prepare && { prepareStep }),
    ...withoutChunkLimits(timeout),
    maxRetries: 0,
    experimental_download: durableDownload(run, options.experimental_download as Download | undefined),
    _internal: { generateId: run.generateId, ...(options._internal as object | undefined) },
  };
}

export function withoutChunkLimits(timeout: unknown): CallOptions {
  return typeof timeout === "object" ? { timeout: { ...timeout, chunkMs: undefined, firstChunkMs: undefined } } : {};
}

/** Makes a text stream throw its error. The library would just end it, and the turn would succeed with half an answer. */
export function throwingErrors(run: Run, { experimental_transform: given = [], onError }: CallOptions): CallOptions {
  const transform = () =>
    new TransformStream<{ type: string; error?: unknown }>({
      transform(chunk, controller) {
        if (chunk.type === "error") run.failure ??= { error: chunk.error };
        if (chunk.type === "abort") run.failure ??= { error: new DOMException("the call was aborted", "AbortError") };
        controller.enqueue(chunk);
      },
      // An earlier error would cancel the library's loop, which then reports its own closed stream instead.
      flush: () => run.throwIfFailed(),
    });
  // By default the library would also print the error.
  return { experimental_transform: [transform, given].flat(), ...(onError ? {} : { onError: ignore }) };
}

/** Does the same for an object stream, which takes no transform. */
export function throwingObjectErrors(options: CallOptions): CallOptions {
  const failed = (error: unknown) => ({ stream: new ReadableStream<never>({ pull: (controller) => controller.error(error) }) });
  const middleware = { wrapStream: ({ doStream }: { doStream: () => Promise<unknown> }) => doStream().catch(failed) };
  return { ...options, model: wrapLanguageModel({ model: options.model as never, middleware: middleware as never }) };
}
