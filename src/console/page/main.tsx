/** Entry point of the console's page. */
import { render } from "preact";
import { App } from "./app.js";

// Ignore a repeating Enter key. It would activate whatever gets the focus next, and confirm dialogs that the user has not read.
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
