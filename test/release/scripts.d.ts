/** Type declarations for the release scripts, which are plain JavaScript. */

interface Packed {
  readonly program: string;
  readonly licences: string;
  readonly time: string;
  readonly work: string;
  readonly out: string;
}

declare module "*/release/archive.mjs" {
  export function archive(parts: Packed & { readonly name: string }): Promise<void>;
}
declare module "*/release/sbom.mjs" {
  export function contentsOf(
    version: string,
    folders: readonly string[],
  ): { readonly components: readonly { readonly name: string }[] };
}
declare module "*/release/debian.mjs" {
  export function debianPackage(
    parts: Packed & { readonly version: string; readonly architecture: string; readonly email: string },
  ): Promise<void>;
}
declare module "*/release/licences.mjs" {
  export function licencesOf(folders: readonly string[]): string;
}
declare module "*/release/notes.mjs" {
  export function notesOf(changelog: string, version: string): string | undefined;
}
declare module "*/release/preflight.mjs" {
  export function refusal(folder: string): string | undefined;
}
