// A browser never repeats the request for a script, so one lost connection would leave the page
// blank. This script loads the page again. The count is in the history, which survives a reload.
"use strict";
{
  const RELOADS_MAX = 3;
  const nReloads = history.state?.nReloads ?? 0;

  addEventListener("error", ({ target }) => {
    // The console also works without the chart library.
    const isNeeded = target.type === "module" || target.rel === "stylesheet";

    if (!isNeeded || nReloads >= RELOADS_MAX) return;
    history.replaceState({ nReloads: nReloads + 1 }, "");
    location.reload();
  }, true);
}
