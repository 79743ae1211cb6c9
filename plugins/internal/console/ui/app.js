// This module starts the console, and draws the navigation and the header around the current page.
// A page is an object with title, subtitle(session, route) and view(route). Its optional
// actions(session, route) adds controls to the header.
import * as api from "./api.js";
import { banner, errorState, loadingState, state, statusBadge } from "./components.js";
import { closeDialog, overlays } from "./dialog.js";
import { h, render } from "./dom.js";
import * as format from "./format.js";
import { icon } from "./icons.js";
import { brand, loginView } from "./login.js";
import clients from "./page_clients.js";
import cluster from "./page_cluster.js";
import eviction from "./page_eviction.js";
import history from "./page_history.js";
import keys from "./page_keys.js";
import overview from "./page_overview.js";
import plugins from "./page_plugins.js";
import slowlog from "./page_slowlog.js";
import { link, route } from "./route.js";
import { connection, forgetAll, redraw, setPaused, start, useSession } from "./store.js";

const PAGES = new Map(
  Object.entries({ overview, history, cluster, eviction, keys, plugins, slowlog, clients }));
const UNKNOWN_PAGE = {
  title: "Page not found",
  subtitle: () => "",
  view: () => h(".card", state({
    symbol: "search",
    title: "The console has no page at this address",
    action: h("a.button", { href: link("overview") }, "Open the overview"),
  })),
};

let shownPage = null;

const focusHeading = () => document.querySelector("h1")?.focus({ preventScroll: true });
const isShown = (element) => element?.getClientRects().length > 0;

function iconButton(symbol, label, onclick) {
  return h("button.icon-button", { type: "button", title: label, "aria-label": label, onclick },
    icon(symbol));
}

function account(session) {
  const isDark = document.documentElement.dataset.theme === "dark";
  const user = session.access === "figures" ? "Figures only" : session.user;

  return h(".account",
    h("div", h("p", h("strong", { title: session.node }, session.node)), h("p", user)),
    iconButton(isDark ? "sun" : "moon", `Use the ${isDark ? "light" : "dark"} theme`,
      () => dispatchEvent(new Event("themetoggle"))),
    session.logged_in
      ? iconButton("logout", "Log out", () => api.logOut().then(forgetAll))
      : h("a.icon-button", { href: link("login"), title: "Log in", "aria-label": "Log in" },
        icon("lock")));
}

function sidebar(session, current) {
  return h("header.sidebar", brand(),
    h("nav", { "aria-label": "Pages" }, [...PAGES].map(([name, page]) =>
      h("a", { href: link(name), "aria-current": name === current && "page" },
        icon(name), h("span", page.label ?? page.title)))),
    account(session));
}

function connectionBadge() {
  if (connection.isLost) return statusBadge("bad", "Unreachable");
  return connection.isPaused ? statusBadge("plain", "Paused") : statusBadge("ok", "Live");
}

function lostBanner(session) {
  return banner({ tone: "bad", title: `${session.node} cannot be reached` },
    `The last reply from ${location.host} arrived at ${format.clock(connection.lastReplyMs)}. `,
    connection.isPaused ? "Resume the updates to try again." : "The console keeps trying.",
    session.cluster && " Every other node with a health port serves the console too.");
}

function pageView(session, page, current) {
  const { isLost, isPaused } = connection;

  return [
    h("button.skip.button", { type: "button", onclick: focusHeading }, "Skip to the content"),
    sidebar(session, current.page),
    h("main",
      h(".page-header",
        h("div", h("h1", { tabindex: -1 }, page.title),
          h("p.muted", page.subtitle(session, current))),
        page.actions?.(session, current),
        h("span.row", h("span.connection", { role: "status" }, connectionBadge()),
          iconButton(isPaused ? "play" : "pause", `${isPaused ? "Resume" : "Pause"} the updates`,
            () => setPaused(!isPaused)))),
      h(".page", { key: current.page, class: isLost && "stale", tabindex: -1 },
        isLost && lostBanner(session), page.view(current))),
    overlays(),
  ];
}

// application() returns the name of the page, and the title and the content of the document.
function application() {
  const { data: session, error } = useSession();
  const current = route();

  if (session === null) {
    const content = error ? [brand(), h(".card", errorState(error))] : loadingState();

    return { name: shownPage, content: h("main.centered", { key: "start" }, content) };
  }
  if (session.access === "none" || current.page === "login") {
    return { name: "login", title: "Log in", content: loginView(session) };
  }
  const page = PAGES.get(current.page) ?? UNKNOWN_PAGE;

  return {
    name: current.page,
    title: `${page.title} · ${session.node}`,
    content: pageView(session, page, current),
  };
}

// focusTargets() returns the focused element and its ancestors that can take the focus.
function focusTargets() {
  const targets = [document.activeElement];

  for (let at = targets[0]; (at = at?.parentElement?.closest("[tabindex]"));) targets.push(at);
  return targets;
}

function draw() {
  const targets = focusTargets();
  const { name, title, content } = application();

  document.title = [title, "LoomCache"].filter(Boolean).join(" · ");
  render(document.getElementById("app"), content);
  if (shownPage !== null && shownPage !== name) {
    closeDialog();
    scrollTo(0, 0);
    focusHeading();
  } else if (!isShown(targets[0])) {
    // The focused element is gone. The keyboard continues nearby, instead of at the very top.
    targets.find(isShown)?.focus({ preventScroll: true });
  }
  shownPage = name;
}

addEventListener("hashchange", closeDialog);
addEventListener("themechange", redraw);
addEventListener("keydown", (event) => {
  const field = document.querySelector("input[type=search]");

  if (event.key !== "/" || event.ctrlKey || event.metaKey || field === null) return;
  if (event.target.closest("input, select, dialog")) return;
  event.preventDefault();
  field.focus();
});
start(draw);
