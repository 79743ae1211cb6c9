// This script selects the light or the dark theme. It is not a module, because it must run before
// the first paint. The theme follows the operating system until the user chooses the other one.
"use strict";
{
  const STORAGE_KEY = "loomcache.theme";
  const root = document.documentElement;
  const prefersDark = matchMedia("(prefers-color-scheme: dark)");
  const systemTheme = () => (prefersDark.matches ? "dark" : "light");
  let chosen = null;

  const apply = () => {
    root.dataset.theme = chosen ?? systemTheme();
    dispatchEvent(new Event("themechange"));
  };

  // A browser can forbid storage. The choice then lasts until the page is closed.
  try {
    chosen = localStorage.getItem(STORAGE_KEY);
  } catch {}
  addEventListener("themetoggle", () => {
    const other = root.dataset.theme === "dark" ? "light" : "dark";

    chosen = other === systemTheme() ? null : other;
    apply();
    try {
      if (chosen === null) localStorage.removeItem(STORAGE_KEY);
      else localStorage.setItem(STORAGE_KEY, chosen);
    } catch {}
  });
  prefersDark.addEventListener("change", apply);
  apply();
}
