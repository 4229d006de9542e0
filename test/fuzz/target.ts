/** The definition of a fuzz target: a parser of untrusted input, and the invariants that must hold for any input. */

/** One parser under test. */
export interface Target {
  readonly name: string;
  /** Initial corpus: valid inputs and some invalid ones. */
  readonly seeds: readonly Uint8Array[];
  /** Dictionary of tokens that random mutation would not find. */
  readonly words?: readonly string[];
  /** Returns normally whether the input is accepted or rejected. Throws if an invariant is violated. */
  readonly run: (input: Uint8Array) => void | Promise<void>;
}

// The constructor's arguments do not matter; `never[]` matches any parameter list.
export type ErrorClass = abstract new (...args: never[]) => Error;

const refused = Symbol("refused");

/** Returns the result of `parse`, or `undefined` if it throws one of `errors`. Any other error is a finding. */
export function tryParse<T>(errors: readonly ErrorClass[], parse: () => T): T | undefined {
  const value = attempt(errors, parse);
  return value === refused ? undefined : value;
}

function attempt<T>(errors: readonly ErrorClass[], parse: () => T): T | typeof refused {
  try {
    return parse();
  } catch (error) {
    if (isExpectedError(error, errors)) return refused;
    throw error;
  }
}

/** Like {@link tryParse}, for an asynchronous parser. */
export async function tryParseAsync<T>(errors: readonly ErrorClass[], parse: () => Promise<T>): Promise<T | undefined> {
  try {
    return await parse();
  } catch (error) {
    if (isExpectedError(error, errors)) return undefined;
    throw error;
  }
}

/** Like {@link tryParse}, for a parser whose errors are shown to users: each message must be one printable line. */
export function tryParsePrintable<T>(errors: readonly ErrorClass[], parse: () => T): T | undefined {
  return tryParse(errors, () => {
    try {
      return parse();
    } catch (error) {
      if (isExpectedError(error, errors)) mustBePrintable(error);
      throw error;
    }
  });
}

/** Throws if the message is empty, has more than one line, or contains control characters. */
export function mustBePrintable({ message }: Error): void {
  must(/^[^\p{Cc}\p{Cs}\p{Zl}\p{Zp}]+$/u.test(message), `${JSON.stringify(message)} is one printable line`);
}

/** Returns whether the error has exactly one of the given classes. Subclasses do not count: a TypeError is a bug, not an intended Error. */
function isExpectedError(error: unknown, errors: readonly ErrorClass[]): error is Error {
  const isStackOverflow = error instanceof RangeError && error.message.includes("call stack");
  return !isStackOverflow && error instanceof Error && errors.some((errorClass) => error.constructor === errorClass);
}

/** Throws unless `condition` holds. */
export function must(condition: boolean, what: string): asserts condition {
  if (!condition) throw new Error(`invariant violated: ${what}`);
}
