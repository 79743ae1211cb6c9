// This module has the components that several pages share. A tone is one of ok, note, warn, bad
// and plain.
import { h } from "./dom.js";
import * as format from "./format.js";
import { icon } from "./icons.js";
import { redraw, session } from "./store.js";

export function card({ title, subtitle, actions, name, tone }, ...children) {
  return h("section.card", { key: name, class: tone, "data-card": name, tabindex: -1 },
    h("header", h("div", h("h2", title), subtitle && h("p", subtitle)), actions), children);
}

// tiles() shows a row of figures, each with label, figure, and an optional detail and tone.
export function tiles(...all) {
  return h("dl.tiles", all.filter(Boolean).map((tile) => h(".tile", { class: tile.tone },
    h("dt", tile.label), h("dd.figure", tile.figure), h("dd.detail", tile.detail))));
}

// properties() shows pairs of a label and a value.
export function properties(pairs) {
  return h("dl.properties", pairs.map(([label, value]) =>
    h("div", h("dt", label), h("dd", value))));
}

export const badge = (tone, text) => h("span.badge", { class: tone }, text);
export const statusBadge = (tone, text) => h("span.badge.dot", { class: tone }, text);

export function banner({ tone, symbol = tone, title, action }, ...text) {
  return h(".banner", { class: tone, role: tone === "bad" ? "alert" : null },
    icon(symbol), h("div", title && h("p", h("strong", title)), h("p", text)), action);
}

// meter() shows a bar that is filled to `fraction`. The bar is decorative, so a number must be
// next to it.
export function meter(fraction, color) {
  const width = format.percent(Math.min(1, Math.max(0, fraction || 0)));

  return h("svg.meter", { class: color, "aria-hidden": "true" },
    h("rect", { width, height: "100%", rx: 3 }));
}

export const metered = (text, fraction, color) => h(".metered", meter(fraction, color), text);

export function tabs(label, current, all) {
  return h("nav.tabs", { "aria-label": label }, all.map(({ name, href, title }) =>
    h("a", { href, "aria-current": name === current && "page" }, title)));
}

// segments() offers a few choices, given as pairs of a value and a title.
export function segments(label, current, choices, choose) {
  return h(".segments", { role: "group", "aria-label": label }, choices.map(([value, title]) =>
    h("button", {
      type: "button",
      "aria-pressed": String(value === current),
      onclick: () => { choose(value); redraw(); },
    }, title)));
}

// select() offers many choices, given as pairs of a value and a title.
export function select(attributes, choices) {
  return h("select", attributes,
    choices.map(([value, title]) => h("option", { key: value, value }, title)));
}

export function searchField(label, attributes) {
  return h(".search", icon("search"), h("input", {
    type: "search", placeholder: label, "aria-label": label, autocomplete: "off",
    autocapitalize: "off", spellcheck: "false", ...attributes,
  }));
}

// A Filter is a search field that narrows the rows of a table while the user types.
export class Filter {
  text = "";

  field(label) {
    const oninput = (event) => { this.text = event.target.value; redraw(); };

    return searchField(label, { name: "filter", value: this.text, oninput });
  }

  // apply() returns the rows for which one of the texts that textsOf() returns matches.
  apply(rows, textsOf) {
    const wanted = this.text.trim().toLowerCase();

    return rows.filter((row) => textsOf(row).join(" ").toLowerCase().includes(wanted));
  }

  noMatch() {
    return state({ symbol: "search", title: "Nothing matches the filter" });
  }
}

// onSubmit() returns a handler for the submit event, which calls handle() with the form's fields.
export function onSubmit(handle) {
  return (event) => {
    event.preventDefault();
    handle(Object.fromEntries(new FormData(event.target)), event.target);
  };
}

// ---- States without data ----

export function state({ tone = "plain", symbol = "empty", title, action, code }, ...text) {
  return h(".state", { class: tone, "data-state": code ?? "empty" },
    icon(symbol), h("h3", title), h("p", text), action);
}

export function errorState({ code, message }) {
  const locked = { code, symbol: "lock", tone: "note" };

  switch (code) {
  case "figures_only":
    return state({ ...locked, title: "This node shows only figures" },
      "The node has no password, so it hides keys, clients and settings from other machines. ",
      "Set a password and log in, or set ", h("code", "console.allow_open"), ".");
  case "not_permitted":
    return state({ ...locked, title: "This view is not available" },
      "The ACL does not let ", h("code", session().user), " run the commands behind this view, ",
      "or the plugin that provides them is disabled.");
  case "forbidden":
    return state({ ...locked, title: "Permission denied" }, message);
  case "not_found":
    return state({ code, symbol: "search", title: "Not found" }, format.sentence(message));
  case "not_available":
    return state({ code, title: "Not available on this node" }, format.sentence(message));
  case "unreachable":
    return state({ code, symbol: "bad", tone: "bad", title: "The node cannot be reached" },
      message, " The console keeps trying.");
  default:
    return state({ code: code ?? "error", symbol: "warn", tone: "warn",
      title: "The node did not return this data" }, format.sentence(message));
  }
}

export function loadingState() {
  return h(".state", { "data-state": "loading" }, h(".spinner"),
    h("span.visually-hidden", "Loading"));
}

// loaded() returns view(data) if the resource has data, and otherwise its error or a spinner.
export function loaded(resource, view) {
  if (resource.data === null) return resource.error ? errorState(resource.error) : loadingState();
  const isStale = resource.error && resource.error.code !== "unreachable";

  return [
    isStale && banner({ tone: "warn", title: "This data is out of date" }, resource.error.message),
    view(resource.data),
  ];
}

// loadedPage() is like loaded(), for a view that consists of several cards.
export function loadedPage(resource, view) {
  return resource.data === null ? h(".card", loaded(resource, view)) : loaded(resource, view);
}
