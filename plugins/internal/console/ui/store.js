// This module holds the data that the page shows, and keeps it fresh.
//
// A view calls use() for each resource that it needs. The resources that the latest view used are
// polled, and all others are forgotten. Nothing is polled while the tab is hidden or paused.
import * as api from "./api.js";

export const NEVER = Infinity;
const SESSION = "session";
const SESSION_EVERY_MS = 10000;
const RETRY_MS = 2000;
const FORBIDDEN_RETRY_MS = 60000;
const TRANSIENT_ERRORS = ["unreachable", "unavailable", "throttled"];
const ACCESS_ERRORS = ["login_required", "forbidden", "figures_only"];

// This maps a name to {data, error, load, everyMs, dueMs, isLoading, isUsed}.
const resources = new Map();
let draw = () => {};
let isRedrawQueued = false;
let timer = null;

export const connection = { isPaused: false, isLost: false, lastReplyMs: null };

// start() sets the function that draws the application, and calls it.
export function start(drawApplication) {
  draw = drawApplication;
  document.addEventListener("visibilitychange", poll);
  redraw();
}

// redraw() draws the application again, as soon as the current event has been handled.
export function redraw() {
  if (isRedrawQueued) return;
  isRedrawQueued = true;
  queueMicrotask(() => {
    isRedrawQueued = false;
    for (const resource of resources.values()) resource.isUsed = false;
    draw();
    for (const [name, resource] of resources) if (!resource.isUsed) resources.delete(name);
    poll();
  });
}

// useLoader() returns the resource with this name. load(previousData) returns a promise of its
// data. The resource has neither data nor error until the first reply. It keeps its data after a
// transient error.
export function useLoader(name, everyMs, load) {
  if (!resources.has(name)) resources.set(name, { data: null, error: null, dueMs: 0 });
  return Object.assign(resources.get(name), { everyMs, load, isUsed: true });
}

// use() returns the resource for a GET request. If the session lacks the permission, no request
// is sent, and the resource has an error.
export function use(permission, everyMs, path, parameters) {
  return denied(permission)
    ?? useLoader(`${path}?${api.encode(parameters)}`, everyMs, () => api.get(path, parameters));
}

export const useSession = () => useLoader(SESSION, SESSION_EVERY_MS, api.getSession);
export const session = () => resources.get(SESSION).data;

// denied() returns null if the session has the permission, and otherwise a resource with an error.
export function denied(permission) {
  if (session().can[permission]) return null;
  const code = session().access === "figures" ? "figures_only" : "not_permitted";

  return { data: null, error: new api.ApiError(code, "") };
}

// refresh() loads the resources again, by default all of them, even while the console is paused.
export function refresh(...some) {
  for (const resource of some.length > 0 ? some : resources.values()) resource.dueMs = 0;
  poll();
}

// forgetAll() drops all data, so that the next user sees nothing of the previous one.
export function forgetAll() {
  resources.clear();
  redraw();
}

export function setPaused(isPaused) {
  connection.isPaused = isPaused;
  redraw();
}

function poll() {
  const nowMs = performance.now();
  let nextMs = NEVER;

  clearTimeout(timer);
  if (document.hidden) return;
  for (const resource of resources.values()) {
    if (resource.isLoading || (connection.isPaused && resource.dueMs !== 0)) continue;
    if (resource.dueMs <= nowMs) load(resource);
    else nextMs = Math.min(nextMs, resource.dueMs);
  }
  if (nextMs !== NEVER) timer = setTimeout(poll, nextMs - nowMs);
}

async function load(resource) {
  Object.assign(resource, { isLoading: true, dueMs: NEVER });
  try {
    accept(resource, await resource.load(resource.data));
  } catch (error) {
    reject(resource, error);
  }
  // A refresh that was requested in the meantime has set dueMs to zero.
  resource.dueMs = Math.min(resource.dueMs, performance.now() + waitMs(resource));
  resource.isLoading = false;
  redraw();
}

// Each forbidden request adds an entry to the ACL log, so such a request is rarely repeated.
function waitMs({ error, everyMs }) {
  if (TRANSIENT_ERRORS.includes(error?.code)) return RETRY_MS;
  return error?.code === "forbidden" ? Math.max(everyMs, FORBIDDEN_RETRY_MS) : everyMs;
}

function accept(resource, data) {
  if (resource === resources.get(SESSION) && resource.data && resource.data.user !== data.user) {
    resources.clear();
    resources.set(SESSION, resource);
  }
  Object.assign(resource, { data, error: null });
  noteReply();
}

function reject(resource, error) {
  const sessionResource = resources.get(SESSION);

  if (!(error instanceof api.ApiError)) reportError(error);
  resource.error = error;
  if (!TRANSIENT_ERRORS.includes(error.code)) resource.data = null;
  if (error.code === "unreachable") connection.isLost = true;
  else noteReply();
  if (ACCESS_ERRORS.includes(error.code) && sessionResource && resource !== sessionResource) {
    sessionResource.dueMs = 0;
  }
}

function noteReply() {
  // The node may have restarted, which ends its sessions.
  if (connection.isLost && resources.has(SESSION)) resources.get(SESSION).dueMs = 0;
  Object.assign(connection, { isLost: false, lastReplyMs: Date.now() });
}
