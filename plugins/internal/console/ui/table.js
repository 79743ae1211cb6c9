// This module draws tables that can be sorted.
import { h } from "./dom.js";
import { redraw } from "./store.js";

const orders = new Map(); // This maps the label of a table to {title, isDescending}.

function compare(a, b) {
  if (typeof a === "string") return a.localeCompare(b, "en", { numeric: true });
  return (a ?? -1) - (b ?? -1);
}

function sorted(rows, columns, order) {
  const sortBy = columns.find((column) => column.title === order?.title)?.sortBy;
  const sign = order?.isDescending ? -1 : 1;

  return sortBy ? [...rows].sort((a, b) => sign * compare(sortBy(a), sortBy(b))) : rows;
}

function heading(label, column) {
  const order = orders.get(label);
  const isActive = order?.title === column.title;
  const title = column.isTitleHidden ? h("span.visually-hidden", column.title) : column.title;
  const onclick = () => {
    const isDescending = isActive ? !order.isDescending : /number|bar/.test(column.class);

    orders.set(label, { title: column.title, isDescending });
    redraw();
  };

  return h("th", {
    key: column.title,
    scope: "col",
    class: column.class,
    "aria-sort": isActive && (order.isDescending ? "descending" : "ascending"),
  }, column.sortBy ? h("button", { type: "button", onclick }, title) : title);
}

// table() describes a table. key(row) identifies a row, and isSelected(row) highlights it. A table
// that isLimited scrolls within a fixed height. A column may be false, and otherwise has:
//   title   the heading, which isTitleHidden hides from sight;
//   cell    a function that returns the content for a row;
//   sortBy  an optional function that returns a string or a number for a row;
//   class   any of number, center, bar, wrap, fill (cut to fit) and optional (hidden on phones).
export function table({ label, rows, key, isSelected, isLimited }, ...allColumns) {
  const columns = allColumns.flat().filter(Boolean);

  return h(".table", { key: label, class: isLimited && "limited" },
    h("table", { "aria-label": label },
      h("thead", h("tr", columns.map((column) => heading(label, column)))),
      h("tbody", sorted(rows, columns, orders.get(label)).map((row) =>
        h("tr", { key: key?.(row), class: isSelected?.(row) && "selected" },
          columns.map((column) =>
            h("td", { key: column.title, class: column.class }, column.cell(row))))))));
}

// numberColumn() returns a column that shows formatted(row[field]) and can be sorted.
export function numberColumn(title, field, formatted, classes = "") {
  return {
    title,
    class: `number ${classes}`,
    cell: (row) => formatted(row[field]),
    sortBy: (row) => row[field],
  };
}

// textColumn() returns a column that shows row[field] and can be sorted.
export function textColumn(title, field, classes) {
  return { title, class: classes, cell: (row) => row[field], sortBy: (row) => row[field] ?? "" };
}
