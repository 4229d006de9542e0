/** Entry point of the console's page. */
import { render } from "preact";
import { App } from "./app.js";

// Ignore repeats of a held-down Enter key. Each repeat would activate the next focused element, and could confirm a dialog that the user
// has not read.
addEventListener(
  "keydown",
  (event) => {
    const isText = event.target instanceof Element && event.target.closest(".cm-content") !== null;
    if (!event.repeat || event.key !== "Enter" || isText) return;
    event.preventDefault();
    event.stopPropagation();
  },
  { capture: true },
);

document.body.replaceChildren();
render(<App />, document.body);
