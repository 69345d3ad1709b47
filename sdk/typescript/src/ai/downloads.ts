// Records the files that the library downloads for a model that cannot fetch them.

import { createDownload } from "ai";

import type { Run } from "./run.ts";

interface Wanted {
  url: URL;
  isUrlSupportedByModel: boolean;
  abortSignal?: AbortSignal;
}

type File = { data: Uint8Array; mediaType: string | undefined } | null;
export type Download = (files: Wanted[]) => PromiseLike<File[]>;

/** The library asks again before each model request, so one step serves all requests of a run. */
export function durableDownload(run: Run, custom: Download | undefined): Download {
  const known = new Map<string, Promise<File>>();
  const download = (wanted: Wanted) =>
    run.request({
      label: "download",
      // The rest of an address may be a credential.
      preview: JSON.stringify(wanted.url.host),
      signal: wanted.abortSignal,
      send: async (_, abortSignal) => {
        const request = { ...wanted, abortSignal };
        return custom ? ((await custom([request]))[0] ?? null) : createDownload()(request);
      },
    });
  return (files) =>
    Promise.all(
      files.map((wanted) => {
        if (wanted.isUrlSupportedByModel && !custom) return null;
        const key = `${wanted.isUrlSupportedByModel} ${wanted.url.href}`;
        if (!known.has(key)) known.set(key, download(wanted));
        return known.get(key) ?? null;
      }),
    );
}
