/** Reads benchmark settings from environment variables, and defines the error for invalid ones. */

/** A usage mistake. Only its message is printed, without a stack trace. */
export class UsageError extends Error {
  override readonly name = "UsageError";
}

interface Bounds {
  readonly min?: number;
  readonly multipleOf?: number;
}

/** Reads a number from the environment. Throws a UsageError if it is not a number or is out of bounds. */
export function setting(name: string, defaultValue: number, { min = 0, multipleOf }: Bounds = {}): number {
  const text = process.env[name];
  if (text === undefined) return defaultValue;
  const value = text.trim() === "" ? Number.NaN : Number(text);
  if (!Number.isFinite(value) || value < min || (multipleOf !== undefined && value % multipleOf !== 0)) {
    const wanted = multipleOf === undefined ? "a number" : `a multiple of ${multipleOf}`;
    throw new UsageError(`${name} must be ${wanted} and at least ${min}, got ${JSON.stringify(text)}`);
  }
  return value;
}
