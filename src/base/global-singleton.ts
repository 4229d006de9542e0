/**
 * State shared by all copies of this package in a process. An application may load one copy with `import` and another with a third-party
 * `require`.
 */

/**
 * Returns the process-wide value for `name`, creating it on first use. Other releases may share the value, so its shape must never change
 * for a given name.
 */
export function globalSingleton<T>(name: string, make: () => T): T {
  const key = Symbol.for(`litecd.${name}`);
  const known = globalThis as { [key]?: T };
  known[key] ??= make();
  return known[key];
}
