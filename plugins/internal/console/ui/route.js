// This module reads and writes the fragment of the address, such as #/keys/browser?db=1. The
// fragment holds the page and its selection, so that links and the back button work. A browser
// never sends the fragment to a server.
import { encode } from "./api.js";

// route() returns the page, the tab within the page, and the parameters.
export function route() {
  const [, path, query] = location.hash.match(/^#?\/?([^?]*)\??(.*)$/s);
  const [page, tab] = path.split("/");

  return { page: page || "overview", tab, query: Object.fromEntries(new URLSearchParams(query)) };
}

export function link(path, parameters) {
  const query = String(encode(parameters));

  return `#/${path}${query && "?"}${query}`;
}

export function navigate(path, parameters) {
  location.hash = link(path, parameters);
}
