// This module draws the list of clients, with a button that closes a connection.
import * as api from "./api.js";
import { Filter, card, loadedPage, state } from "./components.js";
import { confirmChange } from "./dialog.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { session, use } from "./store.js";
import { numberColumn, table, textColumn } from "./table.js";
import { untrusted } from "./text.js";

const filter = new Filter();

function confirmDisconnect({ id, addr, user }) {
  confirmChange({
    title: `Disconnect client ${id}?`,
    button: "Disconnect",
    isDangerous: true,
    body: h("p", "The node will close the connection of ", h("code", user), " from ",
      h("code", addr), ". Most client libraries connect again immediately."),
    run: async () => {
      const { killed } = await api.post("kill", { id });

      return `Client ${id} ${killed ? "was disconnected" : "had already disconnected"}.`;
    },
  });
}

function clientCell(client) {
  const library = [client["lib-name"], client["lib-ver"]].filter(Boolean).join(" ");

  return [h("strong", client.addr), client.name && h("p", untrusted(client.name)),
    library && h("p.muted", library)];
}

function clientsView({ total, clients }) {
  const rows = filter.apply(clients, (client) =>
    [client.addr, client.name, client.user, client.cmd, client["lib-name"]]);

  if (clients.length === 0) {
    return h(".card", state({ symbol: "clients", title: "No client is connected" },
      "Any Redis client can connect to the client port of this node."));
  }
  return card({ title: format.plural(total, "client"), name: "clients",
    subtitle: total > clients.length
      && `The list shows the first ${format.integer(clients.length)}.`,
    actions: filter.field("Filter the clients") },
  rows.length === 0 ? filter.noMatch()
    : table({ label: "Clients", rows, key: (client) => client.id },
      numberColumn("ID", "id", String, "narrow optional"),
      { ...textColumn("Client", "addr", "wrap"), cell: clientCell },
      textColumn("User", "user", "optional"),
      numberColumn("DB", "db", format.integer, "optional"),
      { ...textColumn("Last command", "cmd"),
        cell: ({ cmd }) => (cmd === "NULL" ? format.MISSING : h("code", cmd)) },
      numberColumn("Age", "age", format.seconds, "optional"),
      numberColumn("Idle", "idle", format.seconds, "optional"),
      numberColumn("Memory", "tot-mem", format.bytes, "optional"),
      session().can.kill_client && { title: "Action", isTitleHidden: true, class: "number",
        cell: (client) => h("button.button.small", {
          type: "button", "aria-label": `Disconnect client ${client.id}`,
          onclick: () => confirmDisconnect(client),
        }, "Disconnect") }));
}

export default {
  title: "Clients",
  subtitle: ({ node }) => `These clients are connected to ${node}.`,
  view: () => loadedPage(use("clients", 3000, "clients"), clientsView),
};
