/** Fuzzes the server's configuration parsers: config file, flags, environment and certificate revocation lists. */

import { DerError } from "../../../src/certificates/der-parser.js";
import { type ParsedConfig, parseConfig } from "../../../src/server/config/parse.js";
import { revokedSerials } from "../../../src/serving/tls/revocation.js";
import { must, type Target, tryParse } from "../target.js";

/** The first byte of an input selects the kind of the remaining bytes. */
const kinds = ["file", "flags", "environment", "revocations"] as const;
const seed = (kind: (typeof kinds)[number], content: string | Uint8Array): Uint8Array =>
  Buffer.concat([Buffer.of(kinds.indexOf(kind)), Buffer.from(content)]);

const file = `name: one
data-dir: /var/lib/litecd
listen-client-urls: http://127.0.0.1:2379,http://[::1]:2379
initial-cluster: one=http://127.0.0.1:2380
quota-backend-bytes: 8589934592
auto-compaction-mode: periodic
auto-compaction-retention: "1h"
client-transport-security: { cert-file: a.pem, key-file: b.pem, client-cert-auth: true }
feature-gates: "A=true,B=false"
heartbeat-interval: 100
`;
const revocations = Buffer.from(
  "304e3036020101300d06092a864886f70d01010b05003000170d3236313132323030303030305a30143012020105170d3236313132323030303030305a300d06092a864886f70d01010b0500030500aabbccdd",
  "hex",
);

export const config: Target = {
  name: "config",
  seeds: [
    seed("file", file),
    seed("file", JSON.stringify({ name: "x", "max-txn-ops": 3, "peer-transport-security": { "auto-tls": true } })),
    seed("file", "a: &a [1]\nb: [*a, *a]\n"),
    seed("flags", "--name\nx\n--max-txn-ops=128\n--auth-token=jwt,sign-method=RS256,pub-key=a,ttl=5m"),
    seed("flags", "--initial-cluster\na=http://a:1,b=https://b:2\n--name=a\n--dev"),
    seed("environment", "ETCD_NAME=x\nETCD_MAX_TXN_OPS=7\nETCD_LOG_LEVEL=debug"),
    seed("revocations", revocations),
  ],
  words: [
    "__proto__",
    "constructor",
    "0x",
    "-1",
    "1e999",
    ".inf",
    "null",
    "~",
    "http://",
    "[::1]",
    "!!binary ",
    "*a",
    "&a ",
  ],
  run: (input) => {
    const kind = kinds[(input[0] ?? 0) % kinds.length];
    const content = input.subarray(1);
    if (kind === "revocations") tryParse([DerError], () => revokedSerials(content));
    else assertOneLineError(parse(kind ?? "file", Buffer.from(content).toString()));
  },
};

function parse(kind: "file" | "flags" | "environment", text: string): ParsedConfig {
  switch (kind) {
    case "file":
      return parseConfig({ argv: ["--config-file", "given"], env: {}, readFile: () => text });
    case "flags":
      return parseConfig({ argv: text.split("\n"), env: {}, readFile: noFile });
    case "environment":
      return parseConfig({ argv: [], env: Object.fromEntries(text.split("\n").map(assignment)), readFile: noFile });
  }
}

function noFile(path: string): string {
  throw new Error(`no such file: ${path}`);
}

function assignment(line: string): readonly [string, string] {
  const [name = ""] = line.split("=");
  return [name, line.slice(name.length + 1)];
}

function assertOneLineError(parsed: ParsedConfig): void {
  if (parsed.kind !== "error") return;
  must(parsed.message !== "" && !parsed.message.includes("\n"), "an error message is one line");
}
