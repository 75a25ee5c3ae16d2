// @ts-check
// The S3 console: signing in, the list of buckets, and the page that the URL's fragment names.
import { all, call, s3, session, setSession, text } from "./console-api.js";
import { folder, object } from "./console-objects.js";
import { keys, settings } from "./console-settings.js";
import { dropped, upload, uploads } from "./console-upload.js";
import { ask, box, button, field, form, h, link, notice, report, table, time } from "./console-widgets.js";

/** @typedef {import("./console-api.js").Session} Session */

const BUCKET = /^[a-z\d][a-z\d.-]*$/;

/** @type {(width: number) => HTMLElement} */
const icon = (width) => h("img", { src: "_console/icon.svg", alt: "", width });

/** @type {() => import("./console-api.js").Values} */
const place = () => Object.fromEntries(new URLSearchParams(location.hash.slice(1)));

/** @type {(issuer: string) => Promise<void>} */
async function beginSignIn(issuer) {
  const secret = [...crypto.getRandomValues(new Uint8Array(32))].map((byte) => byte.toString(16).padStart(2, "0")).join("");
  const attempt = { issuer, secret, redirect: location.origin + location.pathname, hash: location.hash };
  sessionStorage.setItem("attempt", JSON.stringify(attempt));
  location.assign(await call("begin", attempt));
}

/** @type {() => Promise<void>} */
async function signIn() {
  const main = h("main", { className: "login card" }, icon(48), h("h1", {}, "Sign in to S3"), notice);
  document.body.replaceChildren(main);
  const reply = Object.fromEntries(new URLSearchParams(location.search));
  const attempt = JSON.parse(sessionStorage.getItem("attempt") ?? "null");
  sessionStorage.removeItem("attempt");
  history.replaceState(null, "", location.pathname + (attempt?.hash ?? location.hash));
  if (attempt && reply.error) report(reply.error_description ?? reply.error);
  /** @type {Session[] | undefined} */
  const roles = attempt && reply.code && await call("finish", { ...reply, ...attempt }).catch(report);
  // Any account can offer a role, so the user always sees whose it is.
  if (roles) return main.append("Continue as", ...roles.map((one) => button(`${one.name} in ${one.account}`, () => setSession(one))));
  /** @type {string[]} */
  const issuers = await call("issuers").catch((error) => (report(error), []));
  main.append(
    ...issuers.map((issuer) => button(`Sign in with ${issuer}`, () => beginSignIn(issuer), "primary name")),
    form("action", async ({ key, secret }) => setSession(await call("login", { key: key.trim(), secret: secret.trim() })),
      field("Access key", { name: "key", required: true, autocomplete: "username" }),
      field("Secret key", { name: "secret", required: true, type: "password", autocomplete: "current-password" }),
      h("button", {}, "Sign in")),
  );
}

/** @type {() => Promise<Node[]>} */
async function buckets() {
  const create = async () => {
    const chosen = await ask("Create bucket", "Create", field("Name", { name: "bucket", required: true, pattern: "[^\\/]{3,}" }));
    if (chosen) await s3("PUT", chosen.bucket).then(() => link("", chosen).click());
  };
  const listing = await s3("GET", "").then((reply) => {
    const rows = all(reply, "Bucket").map((one) => [link(text(one, "Name"), { bucket: text(one, "Name") }), time(text(one, "CreationDate"))]);
    return table(["Bucket", "Created"], rows, "This account has no buckets.");
  }, (error) => (error.code === "AccessDenied" ? box("notice unknown", "You may not list the buckets. Open one by its name.") : Promise.reject(error)));
  const open = form("search", ({ path }) => {
    const [bucket, ...rest] = path.trim().replace(/^s3:\/\//, "").replace(/\/?$/, "/").split("/");
    if (!BUCKET.test(bucket)) throw new Error(`${bucket} is not the name of a bucket.`);
    link("", { bucket, prefix: rest.join("/") }).click();
  }, h("input", { name: "path", required: true, placeholder: "BUCKET or BUCKET/FOLDER", ariaLabel: "Bucket to open" }), h("button", {}, "Open"));
  return [box("heading", h("h1", {}, "Buckets"), button("Create bucket", create, "primary")), box("toolbar", open), listing];
}

/** @type {(user: Session) => void} */
function start(user) {
  const content = h("div", { id: "content" });
  const account = box("account", box("", h("b", {}, user.name), h("small", {}, `Account ${user.account}`)), button("Sign out", () => setSession(null)));
  const sections = h("nav", {}, link("Buckets", {}), link("Access keys", { page: "keys" }));
  document.body.replaceChildren(
    h("header", { className: "sidebar" }, box("brand", icon(26), h("b", {}, "Nacre S3")), sections, account),
    h("main", { id: "main" }, notice, uploads, content),
  );
  const page = () => {
    const { page, bucket, key } = place();
    if (!bucket || !BUCKET.test(bucket)) return page === "keys" ? keys : buckets;
    return page ? settings : key ? object : folder;
  };
  let latest = 0;
  const render = async () => {
    const number = ++latest;
    notice.replaceChildren();
    const children = await page()(place()).catch((error) => void (number === latest && report(error)));
    if (number === latest) content.replaceChildren(...children ?? []);
  };
  ["hashchange", "refresh"].forEach((name) => addEventListener(name, render));
  for (const name of /** @type {const} */ (["dragover", "dragleave", "drop"])) {
    addEventListener(name, (event) => {
      const { bucket, prefix = "" } = place();
      event.preventDefault();
      document.body.classList.toggle("dropping", name === "dragover" && page() === folder);
      if (name !== "drop" || !event.dataTransfer) return;
      if (page() !== folder) return report("Open a bucket, and drop the files there.");
      dropped(event.dataTransfer).then((files) => upload(`${bucket}/${prefix}`, files)).catch(report);
    });
  }
  render();
}

if (session) start(session);
else signIn().catch(report);
