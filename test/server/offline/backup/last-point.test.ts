/** The last point that a refused restore names can itself be restored. */
import { generateIdentity, identityToRecipient } from "age-encryption";
import { expect, it } from "vitest";
import { atMs, atRevision, BackupFixture, latest, writeChain } from "./backup-fixture.js";

it.each([
  ["have another key", "pass both keys"],
  ["are damaged", "checksum does not match"],
  ["are deleted", "is missing"],
])("precedes several segments that %s, and is exact without a checkpoint", async (how, cause) => {
  using backup = await BackupFixture.create({ isEncrypted: true });
  const { writer } = backup;
  await writer.newLeader().mark(0).snapshot("base");
  await writer.mark(1000).put("a").put("b").ship({ checkpoint: undefined });
  if (how === "have another key")
    Object.assign(writer.options, { recipients: [await identityToRecipient(await generateIdentity())] });
  for (const ms of [2000, 3000, 4000]) {
    const { name } = await writer.mark(ms).put("c").ship();
    if (how === "are damaged") backup.damage(name, "flipped");
    if (how === "are deleted" && ms < 4000) backup.damage(name, "deleted");
  }
  for (const target of [latest, atRevision(5), atMs(3500)])
    await expect(backup.restore(target)).rejects.toThrow(new RegExp(`${cause}.* is revision 3 at \\S+$`));
  expect(await backup.restore(atRevision(3))).toMatchObject({ state: { keys: ["a=v", "b=v"] } });
});

it("can be the revision of the first snapshot with the given key", async () => {
  using backup = await BackupFixture.create({ isEncrypted: true });
  const { writer } = backup;
  const { recipients } = writer.options;
  const oldKey = await identityToRecipient(await generateIdentity());
  Object.assign(writer.options, { recipients: [oldKey] });
  await writer.newLeader().mark(0).snapshot("base");
  await writer.mark(1000).put("a").put("b").ship();
  Object.assign(writer.options, { recipients });
  await writer.snapshot("periodic");
  backup.damage((await writer.mark(2000).put("c").ship()).name, "flipped");
  await expect(backup.restore()).rejects.toThrow("the last point that can be restored is revision 3 ");
  expect(await backup.restore(atRevision(3))).toMatchObject({
    state: { keys: ["a=v", "b=v"] },
    warnings: [expect.stringContaining(oldKey)],
  });
  await expect(backup.restore(atRevision(2))).rejects.toThrow(`it was encrypted for ${oldKey}`);
});

it("can be a snapshot after a chain whose last revision is not recorded", async () => {
  using backup = await BackupFixture.create();
  await backup.writer.snapshot("base");
  await backup.writer.put("a").ship({ checkpoint: undefined });
  await backup.writer.put("b").dropLog().snapshot("base");
  expect(await backup.restore(atRevision(3))).toMatchObject({ state: { keys: ["a=v", "b=v"] } });
});

it.each(["deleted", "truncated"] as const)("precedes a flipped segment that comes before a %s one", async (how) => {
  using backup = await BackupFixture.create();
  const { segments } = await writeChain(backup.writer);
  backup.damage(segments[0]!, "flipped");
  backup.damage(segments[1]!, how);
  await expect(backup.restore(atRevision(5))).rejects.toThrow("the last point that can be restored is revision 2 ");
});

it("is omitted if a missing key prevents the replay, but the lost object is still named", async () => {
  using backup = await BackupFixture.create({ isEncrypted: true });
  const { segments } = await writeChain(backup.writer);
  backup.damage(segments[2]!, "deleted");
  for (const identities of [[], [await generateIdentity()]]) {
    await expect(backup.restore(latest, { identities })).rejects.toMatchObject({
      message: expect.stringMatching(/the object with log entries \d+ to \d+ is missing.*identit/),
      lastPoint: undefined,
    });
  }
});
