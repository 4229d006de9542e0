/** Resolves a command argument that identifies a member. The argument is a member ID, as in etcdctl, or a member name. */
import { badArguments, Failure } from "../failure.js";
import type { Session } from "./session.js";

/**
 * A hex string of at least this length is always treated as a member ID. A shorter string may be a name. Member IDs usually have 16 hex
 * digits, and rarely a few less.
 */
const idDigitsMin = 12;

/**
 * Resolves `text` to a member ID. For an invalid ID, `parseId` must throw Failure (exit code 128) with etcdctl's message. That error is
 * rethrown only if no member is named `text`.
 */
export async function resolveMemberId(
  session: Session,
  text: string,
  parseId: (text: string) => bigint,
): Promise<bigint> {
  const id = tryParseId(text, parseId);
  if (typeof id === "bigint" && text.length >= idDigitsMin) return id;
  const { members } = await session.raw.cluster
    .memberList({ linearizable: false }, session.deadline())
    .catch((error: unknown) => {
      if (typeof id === "bigint") return { members: [] }; // the command's own request will report the error
      throw new Failure(id.exitCode, id.message, { cause: error });
    });
  if (members.some(({ ID }) => ID === id)) return id as bigint;
  const [named, second] = members.filter(({ name }) => name === text);
  if (second !== undefined)
    throw badArguments(`several members are named ${JSON.stringify(text)}: give the ID instead`);
  if (named !== undefined) return named.ID;
  if (typeof id === "bigint") return id;
  throw id;
}

function tryParseId(text: string, parseId: (text: string) => bigint): bigint | Failure {
  try {
    return parseId(text);
  } catch (error) {
    if (error instanceof Failure) return error;
    throw error;
  }
}
