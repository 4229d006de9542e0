/** The Access view: users, roles and their permissions. */
import type { JSX } from "preact";
import type { Grant } from "../../messages.js";
import { ErrorMessage } from "../controls/dialog.js";
import { printable } from "../format.js";
import { usePollCounter, useRequest } from "../hooks.js";

/** On etcd, each user and role in a response appends to the Raft log. */
const pollMs = 10_000;

export function AccessView(): JSX.Element {
  const { response, problem } = useRequest("access", {}, usePollCounter(pollMs));
  return (
    <main class="page">
      <div class="title">
        <h1>Access</h1>
      </div>
      {response?.isEnabled === false && (
        <p class="caution">Authentication is disabled: all clients have full access.</p>
      )}
      <ErrorMessage text={problem || response?.problem} />
      {response !== undefined && <GrantTable heading="User" grants={response.users} />}
      {response !== undefined && <GrantTable heading="Role" grants={response.roles} />}
    </main>
  );
}

interface TableProps {
  readonly heading: "User" | "Role";
  readonly grants: readonly Grant[];
}

function GrantTable({ heading, grants }: TableProps): JSX.Element {
  return (
    <>
      <div class="toolbar">
        <h2>{heading}s</h2>
      </div>
      {grants.length === 0 ? (
        <p class="empty">There are no {heading.toLowerCase()}s.</p>
      ) : (
        <table class="card">
          <thead>
            <tr>
              <th>{heading}</th>
              {heading === "User" && <th>Roles</th>}
              <th>Permissions</th>
            </tr>
          </thead>
          <tbody>
            {grants.map(({ name, rights, roles }) => (
              <tr key={name}>
                <td class="long">
                  <b>{printable(name)}</b>
                </td>
                {heading === "User" && (
                  <td class="long spaced">
                    {roles.map((role) => (
                      <span class="badge" key={role}>
                        {printable(role)}
                      </span>
                    ))}
                  </td>
                )}
                <td class="long rights">
                  {rights.length === 0
                    ? "none"
                    : rights.map((permission) => <div key={permission}>{printable(permission)}</div>)}
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
    </>
  );
}
