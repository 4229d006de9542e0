/** The files that a managed member has in addition to its Raft log and state. */
import { createHash, createPrivateKey } from "node:crypto";
import { existsSync, readFileSync, realpathSync, rmSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { errorMessage } from "../../base/error-values.js";
import { writeAtomically } from "../../base/files/atomic-write.js";
import { isSystemError } from "../../base/go/system-errors.js";
import { decodeText } from "../../base/text/text-encoding.js";
import { type CaFile, caFilePath, formatCaFile, readCaFile } from "../../certificates/ca-file.js";
import type { Logger } from "../../runtime/logger.js";
import { BootstrapRefused } from "../member/bootstrap.js";
import { logFile } from "../raft-log/log-store.js";
import type { PeerAddress } from "../replica/types.js";
import { createDirectory, isLink, syncDirectory } from "../sqlite/data-directory-files.js";

/** The contents of pki/member.json. */
export interface MemberFile {
  /** The member's private key, which never changes because the member id is derived from it. */
  readonly key: string;
  /** The other members at the time of joining. Present until this member has become a voter. */
  readonly joining?: readonly PeerAddress[] | undefined;
}

export interface MemberFiles {
  readonly member: MemberFile;
  readonly ca: CaFile;
}

/** Returns the id of the member that has this public key, a SubjectPublicKeyInfo in DER. */
export function memberIdOf(publicKey: Uint8Array): bigint {
  return createHash("sha256").update(publicKey).digest().readBigUInt64BE(0);
}

/** A peer in JSON, which has no 64-bit integers. */
export interface JsonPeer {
  readonly id: string;
  readonly peerUrls: readonly string[];
}

export function toJsonPeer({ id, peerUrls }: PeerAddress): JsonPeer {
  return { id: id.toString(16), peerUrls };
}

export function fromJsonPeer({ id, peerUrls }: JsonPeer): PeerAddress {
  return { id: BigInt(`0x${id}`), peerUrls };
}

const format = "litecd-member-1";

function memberFilePath(dataDir: string): string {
  return join(dataDir, "pki", "member.json");
}

/** Replaces a file atomically and durably. Only its owner can read it. */
export async function writeSecretFile(path: string, text: string): Promise<void> {
  createDirectory(dirname(path));
  await writeAtomically(path, ".new", ({ write }) => write(text));
}

export function writeCaFile(dataDir: string, file: CaFile): Promise<void> {
  return writeSecretFile(caFilePath(dataDir), formatCaFile(file));
}

export function writeMemberFile(dataDir: string, { key, joining }: MemberFile): Promise<void> {
  const text = JSON.stringify({ format, key, joining: joining?.map(toJsonPeer) }, undefined, 2);
  return writeSecretFile(memberFilePath(dataDir), `${text}\n`);
}

export async function writeMemberFiles(dataDir: string, { member, ca }: MemberFiles): Promise<void> {
  await writeCaFile(dataDir, ca);
  await writeMemberFile(dataDir, member);
}

export const replaceAdvice = "empty the data directory, and litecd join adds the machine as a new member";

/** For a directory that has data: explains why litecd init and litecd join cannot use it, unless one of them created it. */
export function explainUnmanaged(dataDir: string): string | undefined {
  if (existsSync(dirname(memberFilePath(dataDir)))) return undefined;
  return (
    `${dataDir} has data but no pki directory, so it was not created by litecd init or litecd join: start it with ` +
    "etcd's flags, or run litecd init --snapshot FILE with an empty --data-dir. FILE is the snapshot that was restored, or " +
    "comes from litectl backup restore URL --output FILE, or from litectl snapshot save FILE while the member runs"
  );
}

/** Reads the files of a member that has data. Throws BootstrapRefused. */
export function readMemberFiles(dataDir: string): MemberFiles {
  const unmanaged = explainUnmanaged(dataDir);
  if (unmanaged !== undefined) throw new BootstrapRefused(unmanaged);
  const member = readOrRefuse(() => readMemberFile(memberFilePath(dataDir)), replaceAdvice);
  return { member, ca: readOrRefuse(() => readCaFile(caFilePath(dataDir)), "copy pki/ca.json from another member") };
}

function readOrRefuse<Content>(read: () => Content, remedy: string): Content {
  try {
    return read();
  } catch (error) {
    const isUnreadable = isSystemError(error) && error.code !== "ENOENT";
    const advice = isUnreadable ? "check the file's owner and permissions" : `if it is lost, ${remedy}`;
    throw new BootstrapRefused(`${errorMessage(error)}; ${advice}`);
  }
}

function readMemberFile(path: string): MemberFile {
  const text = readFileSync(path, "utf8");
  try {
    const file = JSON.parse(text) as { format: string; key: string; joining?: readonly JsonPeer[] };
    createPrivateKey(file.key);
    if (file.format === format) return { key: file.key, joining: file.joining?.map(fromJsonPeer) };
  } catch {
    // The parser's message could quote the key.
  }
  throw new Error(`${path} is damaged`);
}

const forceRequestAgeMsMax = 10 * 60_000;

/**
 * Returns the request in the file `force-new-cluster`, if there is one, and deletes the file. It replaces the flags where members share
 * their settings, as in a StatefulSet. It is deleted before the attempt: a refused member that is restarted must not try again until the
 * others briefly lose their quorum. For the same reason, a forgotten file is ignored.
 */
export function takeForceRequest(dataDir: string, logger: Logger): { readonly acceptsLoss: boolean } | undefined {
  const path = join(dataDir, "force-new-cluster");
  if (!existsSync(path)) return undefined;
  const content = readFileSync(path);
  const isRecent = Math.abs(Date.now() - statSync(path).mtimeMs) <= forceRequestAgeMsMax;
  rmSync(path);
  syncDirectory(dataDir);
  if (!isRecent)
    logger.warn("ignored and deleted a request to force a new cluster that is over 10 minutes old", { path });
  return isRecent ? { acceptsLoss: decodeText(content).trim() === "accept-loss" } : undefined;
}

/** Deletes a member directory, and its Raft log if that is in a `--wal-dir`. */
export function deleteMemberDirectory(dir: string): void {
  const link = join(dir, logFile);
  const log = isLink(link) && existsSync(link) ? realpathSync(link) : undefined;
  if (log !== undefined) for (const suffix of ["-wal", "-shm", ""]) rmSync(log + suffix, { force: true });
  rmSync(dir, { recursive: true, force: true });
}
