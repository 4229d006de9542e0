/** Reports an optional dependency that the package manager was configured to omit. */
import { errorCode } from "../base/error-values.js";

/** Awaits the `import()` of a package. `feature` is the subject of the error message. */
export async function importOptional<T>(loading: Promise<T>, name: string, feature: string): Promise<T> {
  try {
    return await loading;
  } catch (error) {
    if (!errorCode(error).endsWith("MODULE_NOT_FOUND")) throw error;
    throw new Error(`${feature} needs the optional package ${name}; install litecd without --omit=optional`, {
      cause: error,
    });
  }
}
