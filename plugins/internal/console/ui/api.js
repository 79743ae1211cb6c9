// This module calls the JSON API, and keeps the session token for the lifetime of the tab.

const BASE = "/ui/api/v1/";
const TOKEN_KEY = "loomcache.token";
const TIMEOUT_MS = 15000;

// `code` is an error code of the API, or "unreachable" if the node did not reply.
export class ApiError extends Error {
  constructor(code, message) {
    super(message);
    this.code = code;
  }
}

// A browser can forbid storage. The token then lasts until the page is reloaded.
let token = null;
try {
  token = sessionStorage.getItem(TOKEN_KEY);
} catch {}

function setToken(value) {
  token = value;
  try {
    if (value === null) sessionStorage.removeItem(TOKEN_KEY);
    else sessionStorage.setItem(TOKEN_KEY, value);
  } catch {}
}

async function request(method, path, body) {
  const headers = { "X-Loom-Console": "1", ...(token && { Authorization: `Bearer ${token}` }) };
  let response, reply;

  try {
    const signal = AbortSignal.timeout(TIMEOUT_MS);

    response = await fetch(BASE + path, { method, headers, body, signal, cache: "no-store" });
    reply = await response.json();
  } catch {
    throw new ApiError("unreachable", `The node at ${location.host} did not reply.`);
  }
  if (response.ok) return reply;
  throw new ApiError(reply.error?.code, reply.error?.message ?? `HTTP status ${response.status}`);
}

// encode() returns the parameters as a query string, without the missing ones.
export function encode(parameters = {}) {
  return new URLSearchParams(Object.entries(parameters).filter(([, value]) => value != null));
}

export function get(path, parameters) {
  return request("GET", parameters ? `${path}?${encode(parameters)}` : path);
}

export function post(path, parameters) {
  return request("POST", path, encode(parameters));
}

// getSession() also forgets a token that the node no longer accepts.
export async function getSession() {
  const sent = token;
  const session = await get("session");

  if (!session.logged_in && token === sent) setToken(null);
  return session;
}

export async function logIn(user, password) {
  setToken((await post("login", { user, password })).token);
}

// logOut() forgets the token even if the node cannot be reached.
export async function logOut() {
  await post("logout").catch(() => {});
  setToken(null);
}
