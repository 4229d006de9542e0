/** Errors of system calls, for tests that inject them. */
import { constants } from "node:os";

/** An error with the fields that Node sets when a system call fails. */
export function systemError(code: keyof typeof constants.errno, path?: string): NodeJS.ErrnoException {
  return Object.assign(new Error(`${code}: injected`), { code, errno: -constants.errno[code], path });
}

/** An implementation for a mock that throws `error`. */
export function throwing(error: unknown): () => never {
  return () => {
    throw error;
  };
}
