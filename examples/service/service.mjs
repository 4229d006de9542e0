/** A mail service: live configuration, discovery, a scheduler with one leader, a work queue and a rate limit. */
import { setTimeout as sleep } from "node:timers/promises";
import { op } from "litecd";
import { createConfig } from "litecd/cache";
import { createQueue, runWhileLeading } from "litecd/concurrency";
import { register, trackEndpoints } from "litecd/discovery";
import { z } from "zod";

export const settings = z.object({ perMinute: z.int().positive(), digestSeconds: z.number().positive() });
const instance = z.object({ zone: z.string() });
const mail = z.object({ to: z.email(), text: z.string() });

/** @param {import("litecd").EtcdClient} client @param {{ addr: string, zone: string, signal: AbortSignal }} options */
export async function startService(client, { addr, zone, signal }) {
  const config = await createConfig(client, { prefix: "mail/config/", schema: settings });
  const registration = await register(client, "mail/instances", addr, { schema: instance, metadata: { zone } });
  const peers = await trackEndpoints(client, "mail/instances", { schema: instance });
  const outbox = createQueue(client, "mail/outbox", { schema: mail });

  /** Queues one digest per period. The ID keeps the next leader from repeating it. @type {Parameters<typeof runWhileLeading>[2]} */
  const schedule = async (leadership, ended) => {
    for (;;) {
      const periodMs = config.value.digestSeconds * 1000;
      const id = `digest-${Math.floor(Date.now() / periodMs) * periodMs}`;
      const text = `running in ${peers.value.map((peer) => peer.metadata.zone).join(", ")}`;
      await outbox.add({ to: "ops@example.com", text }, { id, if: [leadership.guard()], signal: ended });
      await sleep(periodMs - (Date.now() % periodMs), undefined, { signal: ended });
    }
  };

  return {
    /** Queues a mail, or resolves with false if its sender has used up this minute's limit. */
    async send(/** @type {string} */ sender, /** @type {unknown} */ message) {
      const checked = mail.parse(message);
      if ((await client.increment(`mail/limits/${sender}`, 1, { ttl: 60 })) > config.value.perMinute) return false;
      return Boolean(await outbox.add(checked));
    },
    /** Resolves after `signal` has aborted. Closing the client then ends the watches. */
    stopped: Promise.all([
      runWhileLeading(client, "mail/scheduler", schedule, { value: addr, signal }),
      // A real service would send the mail first, which can happen twice. The record is written exactly once.
      outbox.work((job) => job.complete({ then: [op.put(`mail/sent/${job.id}`, job.data.text)] }), { signal }),
    ]).then(() => registration.close()),
  };
}
