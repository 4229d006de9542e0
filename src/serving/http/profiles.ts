/**
 * CPU and heap profiles for `--enable-pprof`, in Chrome DevTools formats. They cover the main thread, which runs networking, Raft and
 * watchers. This module is loaded on the first profile request.
 */
import { Session } from "node:inspector/promises";
import { sleep } from "../../base/async/abort.js";
import { errorReply, type Reply, textReply } from "./reply.js";

export interface ProfileRequest {
  readonly query: URLSearchParams;
  /** Aborted when the client disconnects. */
  readonly signal: AbortSignal;
}

const secondsDefault = 30;
export const secondsMax = 300;
/** Bytes between allocation samples (Node's default). */
const heapSampleBytes = 32_768;

/** Only one profile runs at a time, because concurrent profiles would measure each other. */
let inProgress = false;

/** Records CPU time by function for `?seconds=N` (default 30). */
export function cpuProfile(request: ProfileRequest): Promise<Reply> {
  return profile(request, "cpu.cpuprofile", async (session, recorded) => {
    await session.post("Profiler.enable");
    await session.post("Profiler.start");
    await recorded();
    return (await session.post("Profiler.stop")).profile;
  });
}

/**
 * Records which functions allocate memory during the next `?seconds=N` (default 30). Only memory that is still live at the end is reported.
 * This is much cheaper than a heap snapshot.
 */
export async function heapProfile(request: ProfileRequest): Promise<Reply> {
  if (process.versions["bun"] !== undefined)
    return errorReply(501, "the standalone binary does not support heap profiles: run litecd on Node");
  return profile(request, "heap.heapprofile", async (session, recorded) => {
    await session.post("HeapProfiler.startSampling", { samplingInterval: heapSampleBytes });
    await recorded();
    return (await session.post("HeapProfiler.stopSampling")).profile;
  });
}

type Recording = (session: Session, recorded: () => Promise<void>) => Promise<unknown>;

async function profile({ query, signal }: ProfileRequest, fileName: string, record: Recording): Promise<Reply> {
  const seconds = Number(query.get("seconds") ?? secondsDefault);
  if (!(seconds > 0 && seconds <= secondsMax)) {
    return errorReply(400, `the "seconds" parameter must be greater than 0 and at most ${secondsMax}`);
  }
  if (inProgress) return errorReply(503, "another profile is in progress; try again when it has finished");
  inProgress = true;
  const session = new Session();
  try {
    session.connect();
    const result = await record(session, () => sleep(seconds * 1000, signal));
    const headers = {
      "Content-Type": "application/json",
      "Content-Disposition": `attachment; filename="${fileName}"`,
      "X-Content-Type-Options": "nosniff",
    };
    return textReply(JSON.stringify(result), headers);
  } finally {
    session.disconnect();
    inProgress = false;
  }
}
