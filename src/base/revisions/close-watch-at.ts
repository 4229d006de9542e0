/** Ends a watch that reads past events. Shared by the SDK and the CLI. */
import { sleep } from "../async/abort.js";

interface CatchingUp<Options> {
  readonly started: Promise<unknown>;
  requestProgress(options: Options): Promise<bigint>;
  close(): Promise<void>;
}

/** Delay between progress requests. */
const retryMs = 20;

/** Closes the watch once it has received all events up to `revision`. Those events can still be read afterwards. */
export async function closeWatchAt<Options extends { readonly signal?: AbortSignal | undefined }>(
  watch: CatchingUp<Options>,
  revision: bigint,
  options: Options,
): Promise<void> {
  try {
    await watch.started;
    while ((await watch.requestProgress(options)) < revision) await sleep(retryMs, options.signal);
  } finally {
    await watch.close();
  }
}
