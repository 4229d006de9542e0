/** Downloads and discards a snapshot from the given endpoint. Runs as a separate process, like an independent client. */
import { framed } from "../keyspace.js";
import { sendAll } from "../load.js";

const [endpoint = "", bytesMin = ""] = process.argv.slice(2);
const calls = [
  {
    path: "/etcdserverpb.Maintenance/Snapshot",
    message: framed(Buffer.of()),
    responseBytesMin: Number(bytesMin),
    writes: false,
  },
];
await sendAll({ endpoint, next: () => calls.pop(), inFlight: { connections: 1, streams: 1 } });
