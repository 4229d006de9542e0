/** Reports an optional dependency that the package manager was configured to omit. */
import { errorCode } from "../base/error-values.js";

/**
 * Returns a handler for `import(name).catch(...)`. In that form, an application's bundler also tolerates the missing package. `feature` is
 * the subject of the error message.
 */
export function explainMissing(name: string, feature: string): (error: unknown) => never {
  return (error) => {
    if (!errorCode(error).endsWith("MODULE_NOT_FOUND")) throw error;
    throw new Error(`${feature} needs the optional package ${name}; install litecd without --omit=optional`, {
      cause: error,
    });
  };
}
