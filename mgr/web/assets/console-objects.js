// @ts-check
// The console's pages of a folder and of one object.
import { all, call, s3, text } from "./console-api.js";
import { upload } from "./console-upload.js";
import { ask, box, button, field, form, h, link, reload, size, table, time } from "./console-widgets.js";

/** @typedef {import("./console-api.js").Values} Values */
/** @typedef {import("./console-widgets.js").Child} Child */

const PAGE = { "max-keys": "100", "encoding-type": "url", delimiter: "/" };
const DURATIONS = { "1 hour": 3600, "1 day": 86400, "7 days": 604800 };

/** @type {(parent: ParentNode | null, name: string) => string} */
const decoded = (parent, name) => decodeURIComponent(text(parent, name));

/** @type {(bucket: string, path: string) => HTMLElement} */
export function trail(bucket, path) {
  const names = path.match(/[^/]*\//g) ?? [];
  const steps = names.map((name, at) => link(name, { bucket, prefix: names.slice(0, at + 1).join("") }));
  return h("h1", {}, link(`${bucket}/`, { bucket }), ...steps, path.slice(names.join("").length));
}

/** @type {(bucket: string, key: string, version: string | undefined, seconds: number) => Promise<{url: string, seconds: number}>} */
async function sign(bucket, key, version, seconds) {
  await s3("HEAD", `${bucket}/${key}`, { query: version ? { versionId: version } : {} }).catch(({ status }) => {
    throw new Error(status === 403 ? `You may not read ${key}.` : `Cannot read ${key} (status ${status}).`);
  });
  return call("link", { bucket, key, version, seconds });
}

/** @type {(bucket: string, key: string, version?: string) => HTMLElement[]} */
function readButtons(bucket, key, version = undefined) {
  const share = async () => {
    const options = Object.entries(DURATIONS).map(([label, value]) => h("option", { value: `${value}` }, label));
    const chosen = await ask(`Share ${key}`, "Create link", h("label", {}, "Valid for", h("select", { name: "seconds" }, ...options)));
    if (!chosen) return;
    const { url, seconds } = await sign(bucket, key, version, Number(chosen.seconds));
    const cut = seconds < Number(chosen.seconds) ? ", when your session ends" : "";
    const shown = h("input", { value: url, readOnly: true, ariaLabel: "Link" });
    shown.onfocus = () => shown.select();
    await ask("Link", "", `Anybody with it can download the object until ${time(Date.now() + seconds * 1000)}${cut}.`, shown);
  };
  const download = async () => location.assign((await sign(bucket, key, version, 3600)).url);
  return [button("Download", download, "small"), button("Share", share, "small")];
}

/** @type {(bucket: string, key: string, versionId?: string) => HTMLElement} */
function deleteButton(bucket, key, versionId = undefined) {
  const warning = versionId ? "This version is deleted for good." : "It can be restored only if the bucket keeps versions.";
  return button("Delete", async () => {
    if (!await ask(`Delete ${key}?`, "Delete", warning)) return;
    await s3("DELETE", `${bucket}/${key}`, { query: versionId ? { versionId } : {} });
    reload();
  }, "small danger");
}

/** @type {(bucket: string, prefix: string) => HTMLElement} */
function deleteFolderButton(bucket, prefix) {
  return button("Delete", async () => {
    const warning = "Everything in it is deleted, and can be restored only if the bucket keeps versions.";
    const chosen = await ask(`Delete ${prefix}?`, "Delete", warning, field("Type delete", { name: "word", required: true, pattern: "delete" }));
    for (let marker = chosen && ""; marker !== null;) {
      const reply = await s3("GET", bucket, { query: { ...PAGE, delimiter: "", prefix, marker } });
      const keys = all(reply, "Contents").map((item) => decoded(item, "Key"));
      await Promise.all(keys.map((key) => s3("DELETE", `${bucket}/${key}`)));
      marker = keys.pop() ?? null;
    }
    reload();
  }, "small danger");
}

/**
 * An old version is copied, so that the later ones stay. The newest delete marker is removed.
 * @type {(bucket: string, key: string, item: Element) => HTMLElement}
 */
function restoreButton(bucket, key, item) {
  const [path, versionId] = [`${bucket}/${key}`, text(item, "VersionId")];
  return button("Restore", async () => {
    if (item.tagName === "DeleteMarker") return s3("DELETE", path, { query: { versionId } }).then(reload);
    const versioning = await s3("GET", bucket, { query: { versioning: "" } }).catch(() => null);
    const keeps = text(versioning?.responseXML ?? null, "Status") === "Enabled";
    if (!keeps && !await ask(`Restore ${key}?`, "Restore", "While versioning is suspended, the present content is lost.")) return;
    /** @type {Values} */
    const headers = { "x-amz-copy-source": `${bucket}/${encodeURIComponent(key)}?versionId=${versionId}` };
    const old = await s3("HEAD", path, { query: { versionId } });
    // A copy does not inherit these.
    for (const name of ["server-side-encryption", "server-side-encryption-aws-kms-key-id", "storage-class"]) {
      const value = old.getResponseHeader(`x-amz-${name}`);
      if (value) headers[`x-amz-${name}`] = value;
    }
    await s3("PUT", path, { headers }).then(reload);
  }, "small");
}

/** @type {(place: Values, prefix: string, versions: boolean) => Promise<[Element[], Child]>} */
async function list(place, prefix, versions) {
  const { bucket, after = "", version = "" } = place;
  /** @type {Values} */
  const kind = versions ? { versions: "", "key-marker": after, "version-id-marker": version } : { marker: after };
  const reply = await s3("GET", bucket, { query: { ...PAGE, ...kind, prefix } });
  const next = decoded(reply.responseXML, "NextKeyMarker, NextMarker");
  const more = link("Next page", { ...place, after: next, version: place.key ? text(reply.responseXML, "NextVersionIdMarker") : "" });
  const items = [...all(reply, "CommonPrefixes"), ...all(reply, "Contents, Version, DeleteMarker")];
  return [items, next && (place.key ?? next) === next ? box("pager", more) : ""];
}

/** @type {(item: Element) => string[]} */
const facts = (item) => [item.tagName === "DeleteMarker" ? "deleted" : size(Number(text(item, "Size"))), time(text(item, "LastModified"))];

/** @type {(place: Values) => Promise<Child[]>} */
export async function folder(place) {
  const { bucket, prefix = "", find = "", deleted = "" } = place;
  /** @type {(item: Element) => Child[]} */
  const row = (item) => {
    const key = decoded(item, "Key, Prefix");
    const name = key.slice(prefix.length) || "(this folder)";
    if (item.tagName === "CommonPrefixes") return [link(name, { bucket, prefix: key, deleted }), "", "", deleteFolderButton(bucket, key)];
    const buttons = item.tagName === "DeleteMarker" ? [restoreButton(bucket, key, item)] : [...readButtons(bucket, key), deleteButton(bucket, key)];
    return [link(name, { bucket, key }), ...facts(item), box("", ...buttons)];
  };
  // A user may be allowed to upload here, or to open a folder below, but not to list.
  const listing = await list(place, prefix + find, !!deleted).then(([items, more]) => {
    const rows = items.filter((item) => text(item, "IsLatest") !== "false").map(row);
    return [table(["Name", "Size", "Modified", "Actions"], rows, "Nothing is here. Drop files to upload them."), more];
  }, (error) => (error.code === "AccessDenied" ? [box("notice bad", error.message)] : Promise.reject(error)));
  const picker = h("input", { type: "file", multiple: true, hidden: true });
  picker.onchange = () => upload(`${bucket}/${prefix}`, [...(picker.files ?? [])].map((file) => [file.name, file]));
  const open = async () => {
    const chosen = await ask("New folder", "Open", "It exists once it has a file.", field("Name", { name: "name", required: true }));
    if (chosen) link("", { bucket, prefix: `${prefix}${chosen.name.replace(/\/?$/, "/")}` }).click();
  };
  const search = h("input", { type: "search", name: "find", value: find, placeholder: "Name begins with", ariaLabel: "Name begins with" });
  const buttons = [button("Settings", () => link("", { bucket, page: "settings" }).click()), button("New folder", open)];
  return [
    box("heading", trail(bucket, prefix), box("buttons", ...buttons, button("Upload", () => picker.click(), "primary"), picker)),
    box("toolbar", link(deleted ? "Hide deleted objects" : "Show deleted objects", { bucket, prefix, deleted: deleted ? "" : "1" }),
      form("search", (values) => link("", { bucket, prefix, deleted, ...values }).click(), search, h("button", {}, "Search"))),
    ...listing,
  ];
}

/** @type {(place: Values) => Promise<Child[]>} */
export async function object(place) {
  const { bucket, key } = place;
  const head = await s3("HEAD", `${bucket}/${key}`).catch(() => null);
  const lines = head?.getAllResponseHeaders().split("\r\n") ?? [];
  const details = lines.filter((line) => /^(content-(type|length)|etag|x-amz-(meta|object|server|storage))/.test(line));
  /** @type {(item: Element) => Child[]} */
  const row = (item) => {
    const [id, isLatest, isMarker] = [text(item, "VersionId"), text(item, "IsLatest") === "true", item.tagName === "DeleteMarker"];
    const restore = isLatest === isMarker ? restoreButton(bucket, key, item) : "";
    const buttons = box("", restore, ...(isMarker ? [] : [...readButtons(bucket, key, id), deleteButton(bucket, key, id)]));
    return [box("", h("code", {}, id), isLatest ? " current" : ""), ...facts(item), buttons];
  };
  const versions = await list(place, key, true).then(([items, more]) => {
    const rows = items.filter((item) => decoded(item, "Key") === key).map(row);
    return [table(["Version", "Size", "Modified", "Actions"], rows, "The object does not exist."), more];
  }, (error) => [box("notice bad", error.message), head ? box("", ...readButtons(bucket, key), deleteButton(bucket, key)) : ""]);
  return [box("heading", trail(bucket, key)), head ? box("card", h("pre", {}, details.join("\n"))) : "", ...versions];
}
