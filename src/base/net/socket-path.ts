/** Length check for Unix socket paths. Node silently truncates a long path, which puts the socket at the wrong location. */

/** The OS limit, minus one byte for the terminating NUL. */
export const bytesMax: number = process.platform === "linux" ? 107 : 103;

/** Returns an error message if the path is too long, otherwise undefined. Windows uses named pipes, which allow longer names. */
export function socketPathProblem(path: string): string | undefined {
  const bytes = Buffer.byteLength(path);
  if (bytes <= bytesMax || process.platform === "win32") return undefined;
  return `the socket path is ${bytes} bytes long, but the limit on this system is ${bytesMax}`;
}
