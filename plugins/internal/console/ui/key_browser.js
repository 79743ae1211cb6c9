// This module draws the key browser: a search for keys, and the content of the selected key. Both
// are loaded only on request, because reading a key counts as an access to it.
import * as api from "./api.js";
import { badge, card, loaded, loadedPage, onSubmit, properties, searchField, segments, select,
  state } from "./components.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { icon } from "./icons.js";
import { changeButtons } from "./key_changes.js";
import { link, navigate } from "./route.js";
import { NEVER, denied, refresh, session, useLoader } from "./store.js";
import { table } from "./table.js";
import { asBytes, asJson, asText, mayBeJson, untrusted } from "./text.js";

const PATH = "keys/browser";
const PAGE_KEYS = 50;
const SCANS_PER_PAGE = 20;
const JSON_MAX_BYTES = 256 * 1024;
const TYPES = ["string", "hash", "list", "set", "zset", "stream", "ReJSON-RL"];
const isText = (type) => type === "string" || type === "ReJSON-RL";

// A value that the chosen notation cannot show gets the next one.
const NOTATIONS = [["json", "JSON"], ["text", "Text"], ["bytes", "Bytes"]];
let notation = "json";

function ttlText(ms) {
  if (ms === -1) return "None";
  return ms === null || ms < 0 ? format.MISSING : format.seconds(Math.ceil(ms / 1000));
}

// A scan can return few keys or none, so scanPage() repeats it a limited number of times.
async function scanPage({ db, match, type, cursor = "0" }) {
  const keys = new Map();

  for (let i = 0; i < SCANS_PER_PAGE; i++) {
    const count = i === 0 ? PAGE_KEYS : 200;
    const reply = await api.get("keys", { db, match, type, cursor, count });

    for (const entry of reply.keys) keys.set(entry.key, entry);
    cursor = reply.cursor;
    if (cursor === "0" || keys.size >= PAGE_KEYS / 2 || reply.keys[0]?.exact) break;
  }
  const byName = (a, b) =>
    !a.exact - !b.exact || a.key.localeCompare(b.key, "en", { numeric: true });

  return { cursor, keys: [...keys.values()].sort(byName) };
}

// loadKey() joins the pages of a string that may be JSON, because a part cannot be indented.
async function loadKey({ db, key, from }) {
  const first = await api.get("key", { db, key, cursor: from });
  const isWanted = !from && isText(first.type) && first.length !== null
    && first.length <= JSON_MAX_BYTES && mayBeJson(first.items[0].value);

  while (isWanted && first.cursor !== "0") {
    const next = await api.get("key", { db, key, cursor: first.cursor });

    if (next.type !== first.type || next.length !== first.length) break;
    first.items[0].value += next.items[0].value;
    first.cursor = next.cursor;
  }
  return first;
}

// pager() links to the first and the next page. `parameter` is the name of the cursor in the route.
function pager(query, parameter, next, text) {
  const button = (cursor, title) => h("a.button.small",
    { key: title, href: link(PATH, { ...query, [parameter]: cursor }) }, title);

  return h("footer", h("span", text), h(".row",
    query[parameter] && button(null, "First page"), next !== "0" && button(next, "Next page")));
}

function searchForm(query, scan) {
  const databases = Array.from({ length: session().databases }, (_, i) => [`${i}`, `DB ${i}`]);
  const onchange = (event) => event.target.form.requestSubmit();
  const onsubmit = onSubmit(({ db, match, type }) => {
    const search = { db, match: match || null, type: type || null };

    if (link(PATH, search) === location.hash) refresh(scan);
    else navigate(PATH, search);
  });

  return h("form.row", { role: "search", onsubmit },
    searchField("A name, or a pattern such as user:*", { name: "match", value: query.match }),
    select({ name: "type", "aria-label": "Type", value: query.type ?? "", onchange },
      [["", "All types"], ...TYPES.map((type) => [type, type])]),
    select({ name: "db", "aria-label": "Database", value: query.db ?? "0", onchange }, databases),
    h("button.button.primary", { type: "submit" }, "Search"));
}

// A name that the API has cut is not the name of that key, and may be the name of another.
function nameCell({ key, key_bytes: fullBytes }, query) {
  if (fullBytes) return h("span", { title: "Search for the whole name" }, asBytes(key), "…");
  return h("a", { href: link(PATH, { ...query, key, from: null }), title: key }, untrusted(key));
}

function keyList({ keys, cursor }, query) {
  if (keys.length === 0 && cursor === "0" && !query.cursor) {
    return query.match || query.type
      ? state({ symbol: "search", title: "No key matches" },
        "A pattern must match the whole name. Use ", h("code", "*"), " for any text.")
      : state({ title: "This database is empty" }, "It has no key that this user may read.");
  }
  return [
    keys.length === 0
      ? state({ symbol: "search", title: "No key on this page matches" },
        cursor !== "0" && "The next page continues the search.")
      : table({ label: "Keys", rows: keys, key: (row) => row.key, isLimited: true,
        isSelected: (row) => row.key === query.key },
      { title: "Key", class: "fill", cell: (row) => nameCell(row, query) },
      { title: "Type", cell: (row) => row.type && badge("plain", row.type) },
      { title: "TTL", class: "number optional", cell: (row) => ttlText(row.ttl_ms) },
      { title: "Memory", class: "number", cell: (row) => format.bytes(row.bytes) }),
    pager(query, "cursor", cursor, `${format.plural(keys.length, "key")} on this page`),
  ];
}

// content() shows item[field], and its full size if the API has cut it.
function content(item, field) {
  const escaped = item[field], fullBytes = item[`${field}_bytes`];
  const json = notation === "json" && field === "value" && asJson(escaped);

  return [json || (notation === "bytes" ? asBytes(escaped) : asText(escaped)),
    fullBytes && h("span.muted", ` … (${format.bytes(fullBytes)} in all)`)];
}

const contentColumn = (title, field) =>
  ({ title, class: "wrap", cell: (item) => content(item, field) });

const COLUMNS = new Map(Object.entries({
  hash: [contentColumn("Field", "field"), contentColumn("Value", "value")],
  list: [{ title: "Index", class: "narrow", cell: (item) => item.index },
    contentColumn("Value", "value")],
  set: [contentColumn("Member", "value")],
  zset: [contentColumn("Member", "value"),
    { title: "Score", class: "number", cell: (item) => item.score }],
  stream: [{ title: "ID", class: "narrow", cell: (item) => h("code", item.id) },
    { title: "Fields", class: "wrap", cell: (item) => item.fields.map((pair) =>
      h("p", h("span.muted", content(pair, "field"), " = "), content(pair, "value"))) }],
}));

function valueView({ type, items }) {
  if (type === "ReJSON-RL" && items.length === 0) {
    return state({ title: "This document is too large for the console" },
      "Read parts of it with ", h("code", "JSON.GET"), ".");
  }
  if (isText(type)) {
    return h("pre.value", { tabindex: 0 }, content(items[0] ?? { value: "" }, "value"));
  }
  if (!COLUMNS.has(type)) return state({ title: `The console cannot show the type ${type}` });
  if (items.length === 0) return state({ title: "This page has no elements" });
  return table({ label: "Elements", rows: items, isLimited: true }, COLUMNS.get(type));
}

function notationChoice({ items }) {
  const hasJson = items.flatMap((item) => item.fields ?? item).some((item) => asJson(item.value));
  const current = notation === "json" && !hasJson ? "text" : notation;

  return segments("Notation", current, NOTATIONS.slice(hasJson ? 0 : 1),
    (choice) => { notation = choice; });
}

function keyCard(query) {
  const { db, key, from } = query;

  if (key === undefined) {
    return h(".card.optional", state({ symbol: "keys", title: "No key is selected" },
      "Choose a key to see its content."));
  }
  const resource = useLoader(`key ${api.encode({ db, key, from })}`, NEVER, () => loadKey(query));
  const closed = { ...query, key: null, from: null };
  const actions = h(".row",
    h("button.button.small", { type: "button", onclick: () => refresh(resource) }, "Reload"),
    h("a.icon-button", { href: link(PATH, closed),
      title: "Close", "aria-label": "Close the key" }, icon("close")));
  const title = notation === "bytes" ? asBytes(key) : untrusted(key);

  return card({ title, name: "value", actions }, loaded(resource, (value) => [
    h(".padded.row.spread",
      properties([["Type", value.type],
        isText(value.type) ? ["Length", format.bytes(value.length)]
          : ["Elements", format.integer(value.length)],
        ["Memory", format.bytes(value.bytes)], ["TTL", ttlText(value.ttl_ms)]]),
      notationChoice(value)),
    valueView(value),
    (from || value.cursor !== "0")
      && pager(query, "from", value.cursor, "The value has more pages."),
    Object.values(value.can).includes(true)
      && h("footer", changeButtons(db || 0, value, () => navigate(PATH, closed))),
  ]));
}

export function keyBrowser(query) {
  const { db, match, type, cursor } = query;

  if (denied("keys")) return loadedPage(denied("keys"));
  const search = { db, match, type, cursor };
  const scan = useLoader(`scan ${api.encode(search)}`, NEVER, () => scanPage(search));

  return [
    searchForm(query, scan),
    h(".columns.top.with-detail",
      card({ title: "Keys", name: "keys" }, loaded(scan, (page) => keyList(page, query))),
      keyCard(query)),
  ];
}
