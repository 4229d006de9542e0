/**
 * Reads the names in a directory in sorted order. A week of log segments is 300 000 files, and converting that many names to strings would
 * block a member's event loop for about 200 ms. A large directory is therefore read on a worker thread, and decoded a batch at a time.
 *
 * Neither `opendir` nor `withFileTypes` is an alternative: where a file system reports no file types, Node adds calls of its own, which are
 * synchronous or unlimited in number.
 */
import { once } from "node:events";
import { readdir, stat } from "node:fs/promises";
import { Worker } from "node:worker_threads";

/** Most file systems report a size for a directory that grows with its entries. Others are known to be large after the first listing. */
const largeBytes = 1024 * 1024;
const largeCount = 10_000;
const namesPerBatch = 64;

/** Posts the names as one buffer in which a zero byte ends each name, or the error. */
const threadSource = `
const { parentPort, workerData: { path, after } } = process.getBuiltinModule("node:worker_threads");
try {
  const names = process.getBuiltinModule("node:fs").readdirSync(path).filter((name) => name > after).sort();
  const bytes = new TextEncoder().encode([...names, ""].join("\\0"));
  parentPort.postMessage({ bytes }, [bytes.buffer]);
} catch ({ message, code, errno, syscall }) {
  parentPort.postMessage({ message, code, errno, syscall });
}`;

type ThreadResult = { readonly bytes: Uint8Array } | { readonly message: string };

export class DirectoryReader {
  readonly #large = new Set<string>();

  /** Returns the names that sort after `after`, in batches. Makes one file system call at a time, and throws the system's error. */
  async read(path: string, after: string): Promise<Iterable<readonly string[]>> {
    if (this.#large.has(path) || (await stat(path)).size > largeBytes)
      return decodeBatches(await readOnThread(path, after));
    const names = await readdir(path);
    if (names.length > largeCount) this.#large.add(path);
    return splitBatches(names.filter((name) => name > after).toSorted());
  }
}

async function readOnThread(path: string, after: string): Promise<Buffer> {
  const worker = new Worker(threadSource, { eval: true, execArgv: [], workerData: { path, after } });
  const [result] = (await once(worker, "message")) as [ThreadResult];
  if (!("bytes" in result)) throw Object.assign(new Error(result.message), result);
  return Buffer.from(result.bytes.buffer, result.bytes.byteOffset, result.bytes.length);
}

function* splitBatches(names: readonly string[]): Iterable<readonly string[]> {
  for (let at = 0; at < names.length; at += namesPerBatch) yield names.slice(at, at + namesPerBatch);
}

function* decodeBatches(bytes: Buffer): Iterable<readonly string[]> {
  for (let at = 0; at < bytes.length; ) {
    const batch: string[] = [];
    while (at < bytes.length && batch.length < namesPerBatch) {
      const end = bytes.indexOf(0, at);
      batch.push(bytes.toString("utf8", at, end));
      at = end + 1;
    }
    yield batch;
  }
}
