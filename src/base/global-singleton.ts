/**
 * State shared by all copies of this package in a process. For example, an application may load one copy with `import` while one of its
 * dependencies loads another with `require`.
 */

/**
 * Returns the process-wide value for `name`, creating it on first use. Different versions of this package may share the value, so its shape
 * must never change for a given name.
 */
export function globalSingleton<T>(name: string, make: () => T): T {
  const key = Symbol.for(`litecd.${name}`);
  const known = globalThis as { [key]?: T };
  known[key] ??= make();
  return known[key];
}
