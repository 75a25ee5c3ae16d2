// @ts-check
// The console's pages of a bucket's settings and of access keys.
import { all, iam, s3, session, text } from "./console-api.js";
import { trail } from "./console-objects.js";
import { ask, box, button, field, form, h, link, reload, table, time } from "./console-widgets.js";

/** @typedef {import("./console-api.js").Values} Values */
/** @typedef {import("./console-widgets.js").Child} Child */

/**
 * Each document's title, with an example that opens and deletes nothing until it is edited.
 * @type {Record<string, [string, string]>}
 */
const DOCUMENTS = {
  policy: ["Policy", JSON.stringify({
    Version: "2012-10-17",
    Statement: [{ Effect: "Allow", Principal: { AWS: "OTHER ACCOUNT" }, Action: "s3:GetObject", Resource: "arn:aws:s3:::BUCKET/*" }],
  }, null, 2)],
  lifecycle: ["Lifecycle rules", "<LifecycleConfiguration><Rule><Status>Disabled</Status><Filter><Prefix>logs/</Prefix></Filter>" +
    "<Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>"],
  cors: ["CORS rules", "<CORSConfiguration><CORSRule><AllowedOrigin>https://app.example.com</AllowedOrigin>" +
    "<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>"],
};

/**
 * Puts each element of XML on a line. It adds no space to an element that has no children.
 * @type {(source: string) => string}
 */
function indented(source) {
  if (!source.startsWith("<")) return source;
  let depth = 0;
  return (source.match(/<[^/?][^>]*(?<!\/)>[^<]*<\/[^>]*>|<[^?][^>]*>/g) ?? []).map((part) => {
    if (part.startsWith("</")) depth--;
    return "  ".repeat(/<\/|\/>$/.test(part) ? depth : depth++) + part;
  }).join("\n");
}

/** @type {(bucket: string, name: string) => Promise<Child[]>} */
async function editor(bucket, name) {
  const [[title, example], query] = [DOCUMENTS[name], { [name]: "" }];
  const stored = await s3("GET", bucket, { query }).catch((error) => (error.status === 404 ? null : Promise.reject(error)));
  const area = h("textarea", { name, rows: 9, spellcheck: false, ariaLabel: title, value: indented(stored?.responseText ?? "") });
  const state = h("output");
  area.oninput = () => state.replaceChildren();
  const save = async () => {
    const body = area.value.trim();
    const sent = body ? s3("PUT", bucket, { query, body }) : s3("DELETE", bucket, { query });
    [state.className, state.value] = await sent.then(() => ["", body ? "Saved." : "Removed."], (error) => ["danger", error.message]);
  };
  const fill = stored ? "" : button("Insert an example", () => (area.value ||= indented(example.replace("BUCKET", bucket))));
  return [area, box("buttons", button("Save", save, "primary"), fill, state)];
}

/** @type {(bucket: string) => Promise<Child[]>} */
async function versioning(bucket) {
  const query = { versioning: "" };
  const isOn = text((await s3("GET", bucket, { query })).responseXML, "Status") === "Enabled";
  const body = `<VersioningConfiguration><Status>${isOn ? "Suspended" : "Enabled"}</Status></VersioningConfiguration>`;
  const change = button(isOn ? "Suspend" : "Keep versions", () => s3("PUT", bucket, { query, body }).then(reload));
  return [box("buttons", `Deleted and replaced objects ${isOn ? "can be restored" : "are lost"}.`, change)];
}

/** @type {(place: Values) => Promise<Child[]>} */
export function settings({ bucket }) {
  /** @type {(title: string, body: Promise<Child[]>) => Promise<Child>} */
  const card = async (title, body) => box("card", h("h2", {}, title), ...await body.catch((error) => [error.message]));
  const remove = async () => {
    if (await ask(`Delete ${bucket}?`, "Delete", "It must be empty.")) await s3("DELETE", bucket).then(() => link("", {}).click());
  };
  return Promise.all([
    box("heading", trail(bucket, ""), button("Delete bucket", remove, "danger")),
    card("Versioning", versioning(bucket)),
    ...Object.entries(DOCUMENTS).map(([name, [title]]) => card(title, editor(bucket, name))),
  ]);
}

/** @type {(place: Values) => Promise<Child[]>} */
export async function keys({ user = "" }) {
  /** @type {Values} */
  const whose = user ? { UserName: user } : {};
  /** @type {(item: Element) => Promise<Child[]>} */
  const row = async (item) => {
    const [AccessKeyId, isActive] = [text(item, "AccessKeyId"), text(item, "Status") === "Active"];
    const used = await iam("GetAccessKeyLastUsed", { AccessKeyId }).catch(() => null);
    const warning = AccessKeyId === session?.key ? box("notice bad", "You are signed in with this key. Without another one, you lose access.") : "";
    /** @type {(verb: string, action: string, values?: Values) => HTMLElement} */
    const change = (verb, action, values) => button(verb, async () => {
      const isConfirmed = await ask(`${verb} ${AccessKeyId}?`, verb, "This also applies to its sessions and links.", warning);
      if (isConfirmed) await iam(action, { ...whose, AccessKeyId, ...values }).then(reload);
    }, "small");
    const toggle = change(isActive ? "Deactivate" : "Activate", "UpdateAccessKey", { Status: isActive ? "Inactive" : "Active" });
    return [
      box("", h("code", {}, AccessKeyId), " ", text(item, "Label")), text(item, "Status"), time(text(item, "Expiration")),
      time(text(used?.responseXML ?? null, "LastUsedDate")), box("", toggle, change("Revoke", "DeleteAccessKey")),
    ];
  };
  const create = async () => {
    const chosen = await ask("Create access key", "Create", field("Label", { name: "Label" }), field("Last day, if any", { name: "day", type: "date" }));
    if (!chosen) return;
    /** @type {Values} */
    const expiry = chosen.day ? { Expiration: new Date(`${chosen.day}T23:59:59`).toISOString() } : {};
    const made = (await iam("CreateAccessKey", { ...whose, ...expiry, Label: chosen.Label })).responseXML;
    const lines = `AWS_ACCESS_KEY_ID=${text(made, "AccessKeyId")}\nAWS_SECRET_ACCESS_KEY=${text(made, "SecretAccessKey")}`;
    await ask("The secret is shown only now", "", h("pre", {}, lines)).then(reload);
  };
  const read = async () => {
    if (session?.isRole && !user) throw new Error("A role has no keys. Enter a user whose keys it may manage.");
    const rows = await Promise.all(all(await iam("ListAccessKeys", { ...whose, MaxItems: "1000" }), "member").map(row));
    return table(["Key", "State", "Expires", "Last used", "Actions"], rows, "No keys.");
  };
  const other = h("input", { name: "user", value: user, placeholder: "Another user", ariaLabel: "Another user" });
  return [
    box("heading", h("h1", {}, `Access keys of ${user || session?.name}`), button("Create key", create, "primary")),
    box("toolbar", form("search", (values) => link("", { page: "keys", ...values }).click(), other, h("button", {}, "Show"))),
    await read().catch((error) => box("notice unknown", error.message)),
  ];
}
