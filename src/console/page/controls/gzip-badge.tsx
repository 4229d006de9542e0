/** Marks a value in a list as unpacked from gzip. */
import type { JSX } from "preact";

export function GzipBadge({ isGzip }: { readonly isGzip: boolean | undefined }): JSX.Element {
  if (isGzip !== true) return <></>;
  return (
    <>
      <span class="badge" title="Stored as gzip, shown unpacked">
        gzip
      </span>{" "}
    </>
  );
}
