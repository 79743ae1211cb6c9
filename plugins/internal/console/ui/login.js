// This module draws the login form.
import * as api from "./api.js";
import { banner, onSubmit } from "./components.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { link, navigate, route } from "./route.js";
import { forgetAll, redraw } from "./store.js";

let failure = null;
let isRunning = false;

export function brand() {
  return h(".brand", h("img", { src: "/ui/icon.svg", alt: "", width: 28, height: 28 }),
    "LoomCache");
}

async function submit({ user, password }, form) {
  if (isRunning) return;
  [isRunning, failure] = [true, null];
  redraw();
  try {
    await api.logIn(user || "default", password);
    if (route().page === "login") navigate("overview");
    forgetAll();
  } catch (error) {
    failure = format.sentence(error.message);
    form.elements.password.select();
  }
  isRunning = false;
  redraw();
}

function focusFirstField(form) {
  if (document.activeElement === document.body && !form.dataset.wasShown) {
    form.elements.user.focus();
  }
  form.dataset.wasShown = "true";
}

export function loginView(session) {
  return h("main.centered", { key: "login" }, brand(),
    h("form.card.stack.login", { onsubmit: onSubmit(submit), rendered: focusFirstField },
      h("div", h("h1", "Log in"), h("p.muted", `Use an ACL user of ${session.node}.`)),
      h("label.field", "User", h("input", {
        name: "user", placeholder: "default", autocomplete: "username", autocapitalize: "off",
        spellcheck: "false",
      })),
      h("label.field", "Password",
        h("input", { name: "password", type: "password", autocomplete: "current-password" })),
      failure && banner({ tone: "bad" }, failure),
      h("button.button.primary", { type: "submit", "aria-disabled": String(isRunning) }, "Log in")),
    session.access === "none"
      ? h("p.muted", "The console can do exactly what this user can do.")
      : h("a", { href: link("overview") }, "Continue without logging in"));
}
