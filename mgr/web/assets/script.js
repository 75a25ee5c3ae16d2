// @ts-check
// Refreshes the page in place, sorts tables, previews an action's command, and copies commands.
// Every page also works without this script.
"use strict";

const PERIOD_MS = 2000;
const LOADING_PERIOD_MS = 400;
const TIMEOUT_MS = 6000;

/**
 * Makes `node` equal to `next`, and keeps focus, scroll positions and what the user has typed.
 * @param {ChildNode} node
 * @param {ChildNode} next
 * @returns {void}
 */
function update(node, next) {
  if (node.isEqualNode(next)) return;
  if (!(node instanceof Element && next instanceof Element) || node.tagName !== next.tagName) {
    return node.replaceWith(next);
  }
  if (node.hasAttribute("data-keep") && next.hasAttribute("data-keep")) return;
  for (const name of node.getAttributeNames()) {
    if (name !== "open" && !next.hasAttribute(name)) node.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  }
  const children = [...node.childNodes];
  const wanted = [...next.childNodes];
  wanted.forEach((child, at) => (at < children.length ? update(children[at], child) : node.append(child)));
  children.slice(wanted.length).forEach((child) => child.remove());
}

/**
 * @param {string} url
 * @returns {Promise<Document>}
 */
async function load(url) {
  const deadline = new AbortController();
  setTimeout(() => deadline.abort(), TIMEOUT_MS);
  const response = await fetch(url, { signal: deadline.signal });
  if (response.status === 401) location.reload();
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  if (!page.getElementById("main")) throw new Error(`unexpected reply: ${response.status}`);
  return page;
}

/**
 * @param {Date | null} since The time of the last refresh if the page is outdated.
 * @returns {void}
 */
function showOutdated(since) {
  const notice = document.getElementById("offline");
  const text = since ? `Reconnecting. This page shows the state of ${since.toLocaleTimeString()}.` : "";
  if (notice && notice.textContent !== text) notice.textContent = text;
  document.body.classList.toggle("stale", since !== null);
  const health = document.querySelector("#health .badge");
  if (health && since) health.textContent = "Unknown";
}

/** @type {Record<string, number>} */
const UNITS = { KiB: 2 ** 10, MiB: 2 ** 20, GiB: 2 ** 30, TiB: 2 ** 40, PiB: 2 ** 50, ms: 1e3, s: 1e6 };

/**
 * Compares two cells: as quantities if both are, and otherwise as text with numbers in it.
 * @param {string[]} texts
 * @returns {number}
 */
function compare(texts) {
  const [one, other] = texts.map((text) => {
    const match = /^([\d,]+(?:\.\d+)?)(?: (\w*)|%|$)/.exec(text);
    return match ? Number(match[1].replaceAll(",", "")) * (UNITS[match[2]] ?? 1) : NaN;
  });
  return one - other || texts[0].localeCompare(texts[1], undefined, { numeric: true });
}

/**
 * @param {HTMLTableCellElement} heading
 * @returns {void}
 */
function sortBy(heading) {
  const table = heading.closest("table");
  const sign = heading.ariaSort === "ascending" ? -1 : 1;
  table?.querySelector("[aria-sort]")?.removeAttribute("aria-sort");
  heading.ariaSort = sign > 0 ? "ascending" : "descending";
  table?.tBodies[0].append(...[...table.tBodies[0].rows].sort((...rows) =>
    sign * compare(rows.map((row) => row.cells[heading.cellIndex]?.textContent?.trim() ?? ""))));
}

/**
 * Turns headings into buttons. Rows keep their places in a table that is sorted or under the pointer.
 * @param {Document} page
 * @returns {void}
 */
function prepareTables(page) {
  /** @type {(table: Element) => string | null | undefined} */
  const name = (table) => table.parentElement?.getAttribute("aria-label");
  for (const table of page.querySelectorAll("table")) {
    const shown = [...document.querySelectorAll("table")].find((one) => name(one) === name(table));
    table.querySelectorAll("th").forEach((heading, at) => {
      if (!heading.textContent || heading.textContent === "Actions") return;
      const properties = { textContent: heading.textContent, title: "Sort the rows of this page" };
      heading.replaceChildren(Object.assign(page.createElement("button"), properties));
      const order = shown?.querySelectorAll("th")[at]?.ariaSort;
      if (order) heading.setAttribute("aria-sort", order);
    });
    if (!shown || !(shown.querySelector("[aria-sort]") || shown.matches(":hover"))) continue;
    const places = new Map([...shown.tBodies[0].rows].map((row, at) => [row.cells[0].textContent, at]));
    /** @type {(row: HTMLTableRowElement) => number} */
    const place = (row) => places.get(row.cells[0].textContent) ?? shown.rows.length;
    table.tBodies[0].append(...[...table.tBodies[0].rows].sort((a, b) => place(a) - place(b)));
  }
}

/** @returns {Promise<never>} */
async function refresh() {
  let updated = new Date();
  let wake = () => {};
  document.addEventListener("visibilitychange", () => wake());
  for (;;) {
    await new Promise((resolve) => {
      wake = () => resolve(null);
      setTimeout(wake, document.querySelector("[data-loading]") ? LOADING_PERIOD_MS : PERIOD_MS);
    });
    if (Date.now() - updated.getTime() > PERIOD_MS + TIMEOUT_MS) showOutdated(updated);
    if (document.hidden) continue;
    try {
      const page = await load(location.href);
      // Rows can move, and the focus must stay with its link.
      const focused = document.activeElement?.getAttribute("href");
      prepareTables(page);
      update(document.body, page.body);
      if (focused && document.activeElement?.getAttribute("href") !== focused) {
        const link = [...document.links].find((one) => one.getAttribute("href") === focused);
        (link ?? document.getElementById("main"))?.focus({ preventScroll: true });
      }
      updated = new Date();
      showOutdated(null);
    } catch {
      showOutdated(updated);
    }
  }
}

let previews = 0;

/**
 * The server builds the command, with the code that also runs it.
 * @param {HTMLFormElement} form
 * @returns {Promise<void>}
 */
async function preview(form) {
  const number = ++previews;
  const values = new URLSearchParams();
  new FormData(form).forEach((value, name) => name === "token" || values.set(name, String(value)));
  const page = await load(`action?${values}`).catch(() => null);
  const [shown, next] = [document, page].map((one) => one?.getElementById("preview"));
  if (number !== previews || !shown) return;
  if (next) update(shown, next);
  else shown.textContent = "The server does not reply.";
}

const form = document.querySelector("form.action");
if (form instanceof HTMLFormElement) {
  let isSent = false;
  form.addEventListener("input", () => {
    isSent = false;
    preview(form);
  });
  // A double click must not run the command twice.
  form.addEventListener("submit", (event) => {
    if (isSent) event.preventDefault();
    isSent = true;
  });
  window.addEventListener("pageshow", () => (isSent = false));
}

document.addEventListener("click", async ({ target }) => {
  if (!(target instanceof Element && target.matches("[data-copy]") && target.previousSibling)) return;
  getSelection()?.selectAllChildren(target.previousSibling);
  await navigator.clipboard.writeText(target.previousSibling.textContent ?? "");
  target.textContent = "Copied";
});

document.addEventListener("click", ({ target }) => {
  const heading = target instanceof HTMLButtonElement && target.closest("th");
  if (heading) sortBy(heading);
});

prepareTables(document);
if (document.body.hasAttribute("data-live")) refresh();
