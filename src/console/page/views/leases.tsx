/** The Leases view: locks and elections with their holders and waiters, the list of leases, and the details of one lease. */
import type { JSX } from "preact";
import { useRef, useState } from "preact/hooks";
import type { LeaseView as Lease, LeasesResponse, WaitQueue } from "../../messages.js";
import { ErrorMessage } from "../controls/dialog.js";
import { Icon } from "../controls/icon.js";
import { LastChange } from "../controls/last-change.js";
import { KeyLink, Name } from "../controls/names.js";
import { List } from "../controls/virtual-list.js";
import { counted, duration, number, printable } from "../format.js";
import { useAbout, useFreezeOnHover, usePollCounter, useRequest } from "../hooks.js";
import { usePreviews } from "../previews.js";
import { keyRoute, leaseRoute, navigate, routeHash } from "../route.js";
import { waitingText } from "./history.js";
import { RevokeDialog } from "./revoke-lease.js";

const pollMs = 3_000;
/** Number of keys shown in a lease's table row. */
const keysMax = 2;

export function LeasesView(): JSX.Element {
  // The host reads every lease for each response, so poll less often if there are very many.
  const intervalMs = useRef(pollMs);
  const { response, problem } = useRequest("leases", {}, usePollCounter(intervalMs.current));
  intervalMs.current = pollMs * Math.ceil((response?.count || 1) / 10_000);
  const { shown = response, pointer } = useFreezeOnHover(response);
  const known = new Set(shown?.leases.map(({ id }) => id));
  const waiting = response?.leases.filter(({ id }) => !known.has(id)).length ?? 0;
  // Under the pointer, the cards keep their places, but not their content.
  const latest = new Map(response?.lines.map((line) => [line.name, line]));
  const waitingLines =
    response?.lines.filter(({ name }) => !shown?.lines.some((line) => line.name === name)).length ?? 0;
  return (
    <main class="page">
      <div class="title">
        <h1>Leases and locks</h1>
      </div>
      <ErrorMessage text={problem} />
      {response?.note !== undefined && <p class="caution">{response.note}</p>}
      <div class="toolbar">
        <h2>Locks and elections</h2>
        <span class="note">{waitingLines > 0 && waitingText(waitingLines)}</span>
      </div>
      {shown?.lines.length === 0 && waitingLines === 0 && (
        <p class="empty">No locks or elections {shown.note === undefined ? "are active" : "were found"}.</p>
      )}
      <div class="tiles" {...pointer}>
        {shown?.lines.map(({ name }) => (
          <WaitQueuePanel key={name} line={latest.get(name) ?? { name, claims: [], more: 0 }} />
        ))}
      </div>
      <div class="toolbar">
        <h2>Leases</h2>
        <span class="note">{waiting > 0 && waitingText(waiting)}</span>
      </div>
      {shown !== undefined && response !== undefined && (
        <LeaseTable shown={shown} latest={response} pointer={pointer} />
      )}
    </main>
  );
}

function WaitQueuePanel({ line: { name, claims, more } }: { readonly line: WaitQueue }): JSX.Element {
  return (
    <div class="card tile" role="group" aria-label={printable(name)}>
      <h3>
        <Name text={name} />
      </h3>
      <ol class="claims">
        {claims.map(({ key, lease, value, isSecret, state }) => (
          <li key={key}>
            <a href={routeHash(keyRoute(key))}>
              {state === "in the way"
                ? printable(key)
                : value === "" || isSecret === true
                  ? `lease ${lease}`
                  : printable(value)}
            </a>{" "}
            <span class={state === "holder" ? "badge good" : "badge"}>{state}</span>
          </li>
        ))}
      </ol>
      {claims.length === 0 && <p class="note">released</p>}
      {more > 0 && <p class="note">and {counted(more, "later key")}</p>}
    </div>
  );
}

interface TableProps {
  /** Determines which rows are shown, and their order. */
  readonly shown: LeasesResponse;
  /** Provides the current TTLs. */
  readonly latest: LeasesResponse;
  readonly pointer: ReturnType<typeof useFreezeOnHover>["pointer"];
}

function LeaseTable({ shown: { leases, count, note }, latest, pointer }: TableProps): JSX.Element {
  if (count === 0) return <p class="empty">There are no leases{note === undefined ? "" : " that you may see"}.</p>;
  const remainingTtls = new Map(latest.leases.map(({ id, ttl }) => [id, duration(ttl)]));
  return (
    <>
      <table class="card" {...pointer}>
        <thead>
          <tr>
            <th>Lease</th>
            <th class="figure">Expires in</th>
            <th class="figure wide">Granted for</th>
            <th class="figure">Keys</th>
            <th class="wide">First keys</th>
          </tr>
        </thead>
        <tbody>
          {leases.map(({ id, grantedTtl, keys, keyCount, hasHiddenKeys }) => (
            <tr key={id}>
              <td>
                <a class="key" href={routeHash(leaseRoute(id))}>
                  {id}
                </a>
              </td>
              <td class="figure">{remainingTtls.get(id) ?? "expired"}</td>
              <td class="figure faint wide">{duration(grantedTtl)}</td>
              <td class="figure">
                {number(keyCount)}
                {hasHiddenKeys && " + hidden"}
              </td>
              <td class="rest spaced wide">
                {keys.slice(0, keysMax).map((key) => (
                  <KeyLink key={key} name={key} />
                ))}
                {keyCount > keysMax && <a href={routeHash(leaseRoute(id))}>all {counted(keyCount, "key")}</a>}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
      {count > leases.length && (
        <p class="note">and {counted(count - leases.length, "lease")} more; open a key to see its lease</p>
      )}
    </>
  );
}

export function LeaseView({ id }: { readonly id: string }): JSX.Element {
  const { response, problem } = useRequest("lease", { id }, usePollCounter(pollMs));
  const lease = response?.lease;
  const { canWrite } = useAbout();
  const [revoking, setRevoking] = useState<Lease>();
  return (
    <main class="page filling">
      <div class="title">
        <h1>
          <a href={routeHash(leaseRoute(""))}>Leases</a> / {printable(id)}
        </h1>
        {canWrite && response?.canRevoke === true && (
          <p class="tools">
            <button type="button" onClick={() => setRevoking(lease)}>
              Revoke …
            </button>
          </p>
        )}
      </div>
      {revoking !== undefined && <RevokeDialog lease={revoking} onClose={() => setRevoking(undefined)} />}
      {lease !== undefined && (
        <p class="facts">
          <span>
            expires in <b>{duration(lease.ttl)}</b>
          </span>
          <span>granted for {duration(lease.grantedTtl)}</span>
          <span>
            {counted(lease.keyCount, "key")}
            {lease.hasHiddenKeys && " + hidden"}
          </span>
        </p>
      )}
      <ErrorMessage text={problem} />
      {response?.note !== undefined && <p class="caution">{response.note}</p>}
      {response !== undefined && lease === undefined && (
        <p class="empty">Lease not found. It may have expired or been revoked.</p>
      )}
      {lease !== undefined && <LeaseKeys lease={lease} />}
    </main>
  );
}

function LeaseKeys({ lease: { keys, hasHiddenKeys } }: { readonly lease: Lease }): JSX.Element {
  const [cursor, setCursor] = useState<string>();
  const { getPreview, setVisible } = usePreviews();
  const chosen = cursor === undefined ? -1 : keys.indexOf(cursor);
  if (keys.length === 0)
    return (
      <p class="empty">
        {hasHiddenKeys ? "No keys that you may read were found." : "No keys are attached to this lease."}
      </p>
    );
  const line = (key: string, at: number, id: string): JSX.Element => (
    <div
      key={at}
      id={id}
      class="line"
      role="option"
      aria-selected={at === chosen}
      aria-posinset={at + 1}
      aria-setsize={keys.length}
      onClick={() => navigate(keyRoute(key))}
    >
      <Icon name="key" />
      <Name text={key} />
      <LastChange preview={getPreview(key)} />
    </div>
  );
  return (
    <div class="card lease">
      <List
        items={keys}
        isSame={Object.is}
        heightPx={30}
        role="listbox"
        label="Keys of the lease"
        {...{ chosen, line }}
        onStep={(at) => setCursor(keys[at])}
        onSeen={setVisible}
        onKeyDown={({ key }) => key === "Enter" && cursor !== undefined && navigate(keyRoute(cursor))}
      />
    </div>
  );
}
