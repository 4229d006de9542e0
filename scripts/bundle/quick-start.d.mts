/** Type declarations for the bundler function that tests call. */

/** Bundles `entryPoints` (name to source file) into OUTDIR/NAME.cjs plus shared chunks. */
export function bundleQuickStart(outdir: string, entryPoints: Readonly<Record<string, string>>): Promise<void>;
