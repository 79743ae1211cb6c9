// This module draws the page of the plugins and the settings.
import * as api from "./api.js";
import { Filter, badge, card, loaded, loadedPage, properties, segments, select, tabs }
  from "./components.js";
import { confirmChange } from "./dialog.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { icon } from "./icons.js";
import { link } from "./route.js";
import { session, use } from "./store.js";
import { table, textColumn } from "./table.js";

const TABS = [{ name: "plugins", title: "Plugins", href: link("plugins") },
  { name: "settings", title: "Settings", href: link("plugins/settings") }];

const pluginFilter = new Filter();
const settingFilter = new Filter();
let settingsShown = "all";

// ---- Plugins ----

const idOf = (plugin) => `${plugin.kind}.${plugin.name}`;

function pairsTable(title, object) {
  const rows = Object.entries(object);

  return rows.length > 0 && table({ label: title, rows },
    { title, class: "wrap", cell: ([name]) => h("code", name) },
    { title: "Value", class: "wrap number", cell: ([, value]) => value });
}

// A name alone selects the first plugin that has it. Other plugins of that name need their kind.
function pluginCard(plugin, all) {
  const isFirst = all.find((other) => other.name === plugin.name) === plugin;
  const name = isFirst ? plugin.name : idOf(plugin);
  const actions = h("a.icon-button",
    { href: link("plugins"), title: "Close", "aria-label": "Close the plugin" }, icon("close"));

  return card({ title: plugin.name, subtitle: format.sentence(plugin.about), name: "plugin",
    actions },
    loaded(use("plugins", 5000, "plugin", { name }), (details) => [
      h(".padded", properties([["Kind", details.kind], ["Version", details.version],
        ["Vendor", details.vendor], ["License", details.license],
        ["Instances", format.integer(details.instances)],
        ["Memory", format.bytes(details["memory-bytes"])],
        ["Faults", format.integer(details.faults)],
        ["Slow calls", format.integer(details["slow-calls"])],
        ["File", h("code", details.file)]])),
      pairsTable("Option", details.options),
      pairsTable("Counter", details.counters),
    ]));
}

function pluginsView({ plugins }, query) {
  const hasDetails = session().access === "full";
  const selected = hasDetails && plugins.find((plugin) => idOf(plugin) === query.name);
  const rows = pluginFilter.apply(plugins, (plugin) => [plugin.name, plugin.kind, plugin.about]);
  const nameCell = (plugin) => h("strong", hasDetails
    ? h("a", { href: link("plugins", { name: idOf(plugin) }) }, plugin.name) : plugin.name);

  return h("div", { class: selected && "columns wide-left top with-detail" },
    card({ title: format.plural(plugins.length, "plugin"), name: "plugins",
      actions: pluginFilter.field("Filter the plugins") },
    rows.length === 0 ? pluginFilter.noMatch()
      : table({ label: "Plugins", rows, key: idOf, isSelected: (plugin) => plugin === selected },
        { ...textColumn("Name", "name"), cell: nameCell },
        { ...textColumn("Kind", "kind"), cell: (plugin) => badge("plain", plugin.kind) },
        { title: "Description", class: "wrap optional",
          cell: (plugin) => format.sentence(plugin.about) },
        textColumn("Version", "version", "number"))),
    selected && pluginCard(selected, plugins));
}

// ---- Settings ----

const isChanged = (setting) => !setting.secret && setting.value !== setting.default;

function scopeText({ cluster_wide: isClusterWide }) {
  const { node, cluster } = session();

  if (cluster && isClusterWide === null) return null;
  return cluster && isClusterWide
    ? "The change applies to every node of the cluster, also after a restart of that node."
    : `The change applies to ${node} only, and lasts until the node restarts.`;
}

function editSetting(setting) {
  const { name, value, help, secret, choices, default: preset } = setting;
  // The field of a secret starts empty. It is required, so that Enter cannot remove a password.
  const field = choices?.includes(value)
    ? select({ name: "value", value }, choices.map((choice) => [choice, choice]))
    : h("input", { name: "value", value, type: secret ? "password" : "text", autocomplete: "off",
      autocapitalize: "off", spellcheck: "false", required: secret });

  confirmChange({
    title: `Change ${name}`,
    button: "Apply",
    body: [
      h("p", help),
      h("label.field", "Value", field),
      h("p.muted", preset && ["The default is ", h("code", preset), ". "], scopeText(setting)),
    ],
    run: async (fields) => {
      await api.post("setting", { name, value: fields.value });
      return `The setting ${name} was changed.`;
    },
  });
}

function valueCell(setting) {
  if (setting.secret) return h("span.muted", "Hidden");
  return [setting.value ? h("code", setting.value) : h("span.muted", "Not set"),
    isChanged(setting) && h("p.muted", `Default: ${setting.default || "not set"}`)];
}

function actionCell(setting) {
  if (!setting.live) return h("span.muted.optional", "Needs a restart");
  return session().can.change_settings && h("button.button.small", {
    type: "button", "aria-label": `Change ${setting.name}`, onclick: () => editSetting(setting),
  }, "Change");
}

function settingsView({ settings }) {
  const isShown = { all: () => true, changed: isChanged, live: (setting) => setting.live };
  const rows = settingFilter.apply(settings.filter(isShown[settingsShown]),
    (setting) => [setting.name, setting.help]);
  const actions = [
    segments("Settings to show", settingsShown,
      [["all", "All"], ["changed", "Not default"], ["live", "Changeable"]],
      (choice) => { settingsShown = choice; }),
    settingFilter.field("Filter the settings"),
  ];

  return card({ title: format.plural(rows.length, "setting"), name: "settings", actions },
    rows.length === 0 ? settingFilter.noMatch()
      : table({ label: "Settings", rows, key: (setting) => setting.name },
        { ...textColumn("Setting", "name", "wrap setting"), cell: (setting) =>
          [h(".row", h("strong", setting.name),
            session().cluster && setting.cluster_wide && badge("note", "cluster-wide")),
          h("p.muted.optional", setting.help)] },
        { title: "Value", class: "wrap", cell: valueCell },
        { title: "Action", isTitleHidden: true, class: "number", cell: actionCell }));
}

export default {
  title: "Plugins and settings",
  label: ["Plugins", h("span.optional", " and settings")],
  subtitle: ({ node }) => `This is the configuration of ${node}.`,
  view: ({ tab, query }) => [
    tabs("Plugins or settings", tab === "settings" ? tab : "plugins", TABS),
    tab === "settings" ? loadedPage(use("settings", 10000, "settings"), settingsView)
      : loadedPage(use("plugins", 10000, "plugins"), (data) => pluginsView(data, query)),
  ],
};
