/** Type declarations for the release scripts, which are plain JavaScript. */

interface PackagingOptions {
  readonly program: string;
  readonly licences: string;
  readonly time: string;
  readonly work: string;
  readonly out: string;
}

declare module "*/release/archive.mjs" {
  export function archive(parts: PackagingOptions & { readonly name: string }): Promise<void>;
}
declare module "*/release/sbom.mjs" {
  export function buildSbom(
    version: string,
    folders: readonly string[],
  ): { readonly components: readonly { readonly name: string }[] };
}
declare module "*/release/debian.mjs" {
  export function debianPackage(
    parts: PackagingOptions & { readonly version: string; readonly architecture: string; readonly email: string },
  ): Promise<void>;
}
declare module "*/release/licences.mjs" {
  export function collectLicences(folders: readonly string[]): string;
}
declare module "*/release/notes.mjs" {
  export function extractReleaseNotes(changelog: string, version: string): string | undefined;
}
declare module "*/release/preflight.mjs" {
  export function checkClone(folder: string): string | undefined;
}

declare module "*/release/version.mjs" {
  export function checkVersion(folder: string): string | undefined;
}

declare module "*/bundle/commit.mjs" {
  export function findCommit(): string;
}
