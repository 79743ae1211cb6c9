// This script validates Kubernetes objects against the schemas of their kinds. It reads a JSON array
// from standard input, prints one line for each problem, and exits with 1 if there is any.
import { readFileSync } from "node:fs";

const PACKAGES = {
  "cert-manager.io": "@kubernetes-models/cert-manager",
  "monitoring.coreos.com": "@kubernetes-models/prometheus-operator",
};

// The schemas allow unknown fields, which the API server rejects. A field is unknown if the validator
// never reads it, so this proxy removes each field that is read from the set `unread`.
function watched(value, path, unread) {
  if (value === null || typeof value !== "object") return value;
  if (Array.isArray(value)) return value.map((item, i) => watched(item, `${path}/${i}`, unread));
  const fields = Object.entries(value).map(([key, item]) => {
    unread.add(`${path}/${key}`);
    return [key, watched(item, `${path}/${key}`, unread)];
  });
  return new Proxy(Object.fromEntries(fields), {
    get(target, key) {
      unread.delete(`${path}/${String(key)}`);
      return target[key];
    },
  });
}

async function problems(object) {
  const library = PACKAGES[object.apiVersion.split("/")[0]] ?? "kubernetes-models";
  const model = (await import(`${library}/${object.apiVersion}/${object.kind}`))[object.kind];
  const unread = new Set();
  try {
    model.prototype.validate.call(watched(object, "", unread));
  } catch (error) {
    return [error.message];
  }
  return [...unread].map((path) => `unknown field ${path}`);
}

for (const object of JSON.parse(readFileSync(0, "utf8"))) {
  for (const problem of await problems(object)) {
    console.log(`${object.kind} ${object.metadata.name}: ${problem}`);
    process.exitCode = 1;
  }
}
