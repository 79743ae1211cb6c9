// This module asks the user to confirm a change, and reports the result.
import { banner, onSubmit } from "./components.js";
import { h } from "./dom.js";
import { redraw, refresh } from "./store.js";

const TOAST_MS = 6000;

let current = null;
let toast = null;
let toastTimer = null;

// confirmChange() opens a modal dialog. The members of `dialog` are:
//   title, body  the content, which may include form fields;
//   button       the text of the button, which is red if isDangerous is set;
//   run          a function that receives the fields, and returns a promise of a success message.
// The dialog stays open and shows the error if the change fails.
export function confirmChange(dialog) {
  current = { ...dialog, error: null, isRunning: false };
  redraw();
}

export function closeDialog() {
  document.querySelector("dialog")?.close(); // This returns the focus to the opening button.
  current = null;
  redraw();
}

function showToast(tone, text) {
  toast = { tone, text };
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => { toast = null; redraw(); }, TOAST_MS);
}

async function submit(dialog, fields) {
  if (dialog.isRunning) return;
  Object.assign(dialog, { isRunning: true, error: null });
  redraw();
  try {
    showToast("ok", await dialog.run(fields));
    if (current === dialog) closeDialog();
  } catch (error) {
    dialog.error = error.message;
    if (error.code === "unreachable") dialog.error += " The change may have been applied.";
    if (current !== dialog) showToast("bad", dialog.error);
  }
  dialog.isRunning = false;
  refresh();
  redraw();
}

function dialogView(dialog) {
  return h("dialog", {
    key: dialog.title,
    "aria-labelledby": "dialog-title",
    oncancel: closeDialog,
    rendered: (element) => element.open || element.showModal(),
  }, h("form.stack", { onsubmit: onSubmit((fields) => submit(dialog, fields)) },
    h("h2", { id: "dialog-title" }, dialog.title),
    dialog.body,
    dialog.error && banner({ tone: "bad" }, dialog.error),
    h(".row",
      h("button.button", { type: "button", onclick: closeDialog }, "Cancel"),
      h("button.button", {
        type: "submit",
        class: dialog.isDangerous ? "danger" : "primary",
        "aria-disabled": String(dialog.isRunning),
      }, dialog.button))));
}

// overlays() describes the dialog and the message about the latest change.
export function overlays() {
  return [
    h(".toast", { role: "status" }, toast && banner({ tone: toast.tone }, toast.text)),
    current && dialogView(current),
  ];
}
