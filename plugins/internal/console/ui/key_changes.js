// This module offers the changes of a key that the user may make: its TTL, and its deletion.
import * as api from "./api.js";
import { select } from "./components.js";
import { confirmChange } from "./dialog.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { untrusted } from "./text.js";

const UNITS = [["1000", "seconds"], ["60000", "minutes"], ["3600000", "hours"],
  ["86400000", "days"]];

const subject = (db, key) => [untrusted(key), ` in database ${db}`];

function confirmDelete(db, key, onDeleted) {
  confirmChange({
    title: "Delete the key?",
    button: "Delete",
    isDangerous: true,
    body: h("p", "The key ", subject(db, key), " will be deleted. This cannot be undone."),
    run: async () => {
      await api.post("delete", { db, key });
      onDeleted();
      return "The key was deleted.";
    },
  });
}

function confirmExpire(db, key) {
  confirmChange({
    title: "Set the TTL?",
    button: "Set the TTL",
    body: [h("p", "The key ", subject(db, key), " will be deleted after this time."),
      h(".duration",
        h("input", { name: "amount", type: "number", min: 1, step: 1, required: true,
          "aria-label": "Time to live" }),
        select({ name: "unit", "aria-label": "Unit" }, UNITS))],
    run: async ({ amount, unit }) => {
      await api.post("ttl", { db, key, ttl_ms: amount * unit });
      return `The key expires in ${format.seconds(amount * unit / 1000)}.`;
    },
  });
}

function confirmPersist(db, key) {
  confirmChange({
    title: "Remove the TTL?",
    button: "Remove the TTL",
    body: h("p", "The key ", subject(db, key), " will no longer expire."),
    run: async () => {
      await api.post("ttl", { db, key, ttl_ms: -1 });
      return "The key no longer expires.";
    },
  });
}

// changeButtons() takes the response of the endpoint "key".
export function changeButtons(db, { key, can, ttl_ms: ttlMs }, onDeleted) {
  const button = (name, title, onclick) =>
    h("button.button.small", { key: name, type: "button", "data-change": name, onclick }, title);

  return h(".row",
    can.expire && button("expire", "Set the TTL", () => confirmExpire(db, key)),
    can.persist && ttlMs !== -1
      && button("persist", "Remove the TTL", () => confirmPersist(db, key)),
    can.delete && button("delete", "Delete", () => confirmDelete(db, key, onDeleted)));
}
