/** The Access view: users, roles and their permissions. */
import type { JSX } from "preact";
import type { Grant } from "../../messages.js";
import { Problem } from "../controls/question.js";
import { useAnswer } from "../hooks.js";
import { plain } from "../words.js";

export function AccessView(): JSX.Element {
  const { answer, problem } = useAnswer("access", {});
  return (
    <main class="page">
      <div class="title">
        <h1>Access</h1>
      </div>
      {answer?.isEnabled === false && <p class="caution">Authentication is disabled: all clients have full access.</p>}
      <Problem text={problem || answer?.problem} />
      {answer !== undefined && <GrantTable heading="User" grants={answer.users} />}
      {answer !== undefined && <GrantTable heading="Role" grants={answer.roles} />}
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
                  <b>{plain(name)}</b>
                </td>
                {heading === "User" && (
                  <td class="long spaced">
                    {roles.map((role) => (
                      <span class="badge" key={role}>
                        {plain(role)}
                      </span>
                    ))}
                  </td>
                )}
                <td class="long rights">
                  {rights.length === 0 ? "none" : rights.map((right) => <div key={right}>{plain(right)}</div>)}
                </td>
              </tr>
            ))}
          </tbody>
        </table>
      )}
    </>
  );
}
