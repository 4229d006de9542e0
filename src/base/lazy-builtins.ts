/** Loads the slowest of Node's built-in modules on first use. A short command on a plaintext connection needs none of them. */
import type * as Crypto from "node:crypto";
import type { promises as Dns } from "node:dns";
import type * as WebStreams from "node:stream/web";
import type * as Tls from "node:tls";
import type * as Zlib from "node:zlib";

export function nodeCrypto(): typeof Crypto {
  return process.getBuiltinModule("node:crypto");
}

export function nodeDns(): typeof Dns {
  return process.getBuiltinModule("node:dns").promises;
}

/** Not the global `ReadableStream`, which test environments such as jsdom lack. */
export function nodeWebStreams(): typeof WebStreams {
  return process.getBuiltinModule("node:stream/web");
}

export function nodeTls(): typeof Tls {
  return process.getBuiltinModule("node:tls");
}

export function nodeZlib(): typeof Zlib {
  return process.getBuiltinModule("node:zlib");
}
