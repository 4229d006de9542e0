/** Sample keys for the commands that browse the keyspace: application settings, many pods, and one binary key. */
import { type EtcdClient, op } from "../../../src/client/index.js";

export const pods = Array.from({ length: 1_500 }, (_, at) => `registry/pods/${at}`);

export async function putSampleKeys(client: EtcdClient): Promise<void> {
  for (let at = 0; at < pods.length; at += 100) {
    await client.txn({ then: pods.slice(at, at + 100).map((key) => op.put(key, "{}")) });
  }
  await client.put("app/db", '{"host": "db1.local", "port": 5432}\n');
  await client.put("app/name", "shop\nhost: db2.local");
  await client.put("app/old", "x".repeat(1_000));
  await client.put(Buffer.from([0x7a, 0xff]), "no text");
}
