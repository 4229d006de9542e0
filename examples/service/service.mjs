/** A mail service: live configuration, discovery, a work queue with delays and a schedule, and a rate limit. */
import { op } from "litecd";
import { createConfig } from "litecd/cache";
import { createQueue } from "litecd/concurrency";
import { register, trackEndpoints } from "litecd/discovery";
import { z } from "zod";

export const settings = z.object({ perMinute: z.int().positive(), digestSeconds: z.number().positive() });
const instance = z.object({ zone: z.string() });
const mail = z.object({ to: z.email(), text: z.string() });
const request = mail.extend({ delaySeconds: z.number().min(0).max(86_400).optional() });

/** @param {import("litecd").EtcdClient} client @param {{ addr: string, zone: string, signal: AbortSignal }} options */
export async function startService(client, { addr, zone, signal }) {
  const config = await createConfig(client, { prefix: "mail/config/", schema: settings });
  const registration = await register(client, "mail/instances", addr, { schema: instance, metadata: { zone } });
  const peers = await trackEndpoints(client, "mail/instances", { schema: instance });
  const outbox = createQueue(client, "mail/outbox", { schema: mail });

  const digest = () => ({
    to: "ops@example.com",
    text: `running in ${peers.value.map(({ metadata }) => metadata.zone).join(", ")}`,
  });
  /** @param {Date} after */
  const next = (after, periodMs = config.value.digestSeconds * 1000) =>
    new Date(+after - (+after % periodMs) + periodMs);

  return {
    /** Queues a mail, now or for later. Resolves with false if its sender has used up this minute's limit. */
    async send(/** @type {string} */ sender, /** @type {unknown} */ message) {
      const { delaySeconds, ...checked } = request.parse(message);
      if ((await client.increment(`mail/limits/${sender}`, 1, { ttl: 60 })) > config.value.perMinute) return false;
      return Boolean(await outbox.add(checked, { delaySeconds }));
    },
    /** Resolves after `signal` has aborted and the running jobs have finished. Closing the client then ends the watches. */
    stopped: Promise.all([
      // Every instance runs the schedule, and each period gets one digest. config.yaml makes that a day.
      outbox.schedule("digest", digest, { next, signal }),
      // A real service would send the mail first, which can happen twice. The record is written exactly once.
      outbox.work((job) => job.complete({ then: [op.put(`mail/sent/${job.id}`, job.data.text)] }), { signal }),
    ]).then(() => registration.close()),
  };
}
