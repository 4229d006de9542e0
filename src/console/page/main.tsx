/** Where the page begins. */
import { render } from "preact";
import { App } from "./app.js";

// A key that is held would press whatever gets the focus next, and so answer questions that nobody has read.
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
