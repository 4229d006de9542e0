/** The Space view of a prefix: the live size, the size with history, and the changes of each entry, including deleted ones. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { SpaceCounts } from "../../messages.js";
import { ErrorMessage } from "../controls/dialog.js";
import { KeyLink } from "../controls/names.js";
import { Switch } from "../controls/switch.js";
import { number, printable, size } from "../format.js";
import { usePast, useRequest } from "../hooks.js";
import { partRoute, routeHash } from "../route.js";

export function SpacePanel({ prefix }: { readonly prefix: string }): JSX.Element {
  const [sorting, setSorting] = useState<"Largest" | "Most changed">("Largest");
  const order = sorting === "Largest" ? "history" : "changes";
  const { response, problem } = useRequest("usage", { prefix, order, revision: usePast().past?.revision });
  if (response === undefined) return problem === "" ? <p class="note">Counting …</p> : <ErrorMessage text={problem} />;
  const { measure, total, parts } = response;
  return (
    <section aria-label="Space">
      <Switch label="Order" modes={["Largest", "Most changed"]} mode={sorting} onMode={setSorting} />
      <table class="card">
        <thead>
          <tr>
            <th>Name</th>
            <th class="figure">Keys</th>
            <th class="figure">Live</th>
            <th class="figure">With history</th>
            <th class="figure">Changes</th>
            <th>Most changed key</th>
          </tr>
        </thead>
        <tbody>
          {parts.map(({ kind, name, busiest, ...counts }) => (
            <tr key={kind + name}>
              <td class="long">
                <a href={routeHash(partRoute({ kind, name }))}>{printable(name)}</a>
              </td>
              {figures(counts)}
              <td class="long">{kind === "prefix" && busiest !== undefined && <KeyLink name={busiest} />}</td>
            </tr>
          ))}
          <tr>
            <th scope="row">Total</th>
            {figures(total)}
            <td />
          </tr>
        </tbody>
      </table>
      <p class="note">Sizes are as {measure}. The history goes back to the last compaction.</p>
    </section>
  );
}

function figures({ keys, liveBytes, historyBytes, changes }: SpaceCounts): readonly JSX.Element[] {
  return [number(keys), size(liveBytes), size(historyBytes), number(changes)].map((text, at) => (
    <td key={at} class="figure">
      {text}
    </td>
  ));
}
