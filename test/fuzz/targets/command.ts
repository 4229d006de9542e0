/** Fuzzes the decoder of Raft log commands, which a member reads from disk and receives from peers. */
import { isDeepStrictEqual } from "node:util";
import { InvariantError } from "../../../src/base/invariant.js";
import { decodeCommand, encodeCommand } from "../../../src/server/state/command-codec.js";
import type { CommandBody } from "../../../src/server/state/types.js";
import { must, type Target, tryParse } from "../target.js";

const request = { origin: 7n, boot: 3, sequence: 9 };
const key = Buffer.from("key");
const bodies: readonly CommandBody[] = [
  {
    $case: "put",
    value: { key, value: key, lease: 1n, prevKv: true, ignoreValue: false, ignoreLease: false },
  },
  { $case: "deleteRange", value: { key, rangeEnd: Buffer.of(0), prevKv: false } },
  { $case: "leaseGrant", value: { id: 2n ** 62n, ttlSeconds: 60n } },
  { $case: "memberAdd", value: { id: 2n ** 63n, peerUrls: ["http://a:2380"], learner: true } },
  {
    $case: "txn",
    value: {
      compare: [
        { result: 0, target: 0, key, rangeEnd: key, targetUnion: { $case: "version", value: -1n } },
        { result: 3, target: 3, key, rangeEnd: Buffer.alloc(0), targetUnion: { $case: "value", value: key } },
      ],
      success: [{ request: { $case: "requestTxn", value: { compare: [], success: [], failure: [] } } }],
      failure: [{ request: undefined }],
    },
  },
];

export const command: Target = {
  name: "command",
  seeds: bodies.flatMap((body) => [
    encodeCommand(request, body),
    encodeCommand(request, body, { kind: "user", name: "root", authRevision: 4 }),
    encodeCommand(request, body, { kind: "server" }),
  ]),
  run: (input) => {
    const decoded = tryParse([Error, RangeError, InvariantError], () => decodeCommand(input));
    if (decoded === undefined) return;
    const again = decodeCommand(encodeCommand(decoded.request, decoded.body, decoded.caller));
    must(isDeepStrictEqual(decoded, again), "a decoded command survives an encode/decode round trip");
  },
};
