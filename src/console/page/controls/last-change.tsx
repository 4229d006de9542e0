/** Shows when and by whom a key was last changed, in a row of a list. */
import type { JSX } from "preact";
import type { Preview } from "../../messages.js";
import { formatTime, printable } from "../format.js";

/** Without a server timestamp, as with etcd, shows the revision. */
export function LastChange({ preview }: { readonly preview: Preview | undefined }): JSX.Element {
  if (preview === undefined) return <span class="last-change" />;
  const { revision, doubt, author, isObserved } = preview;
  const timeMs = isObserved === true ? undefined : preview.timeMs;
  const by = author === undefined ? "" : ` · ${printable(author)}`;
  const title = timeMs === undefined ? "" : `${formatTime(timeMs)}${doubt === undefined ? "" : ` (${doubt})`}, `;
  return (
    <span class="last-change" title={`Last changed at ${title}revision ${revision}${by}`}>
      {timeMs === undefined ? `r${revision}` : formatTime(timeMs, "minute") + (doubt === undefined ? "" : "?")}
      {by}
    </span>
  );
}
