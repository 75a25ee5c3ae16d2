// @ts-check
// The parts of the console's pages. Text becomes text nodes, and is never parsed as HTML.
import { Refusal, session, setSession } from "./console-api.js";

/** @typedef {Node | string} Child */
/** @typedef {import("./console-api.js").Values} Values */

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Partial<HTMLElementTagNameMap[Tag]>} properties
 * @param {Child[]} children
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function h(tag, properties = {}, ...children) {
  const element = Object.assign(document.createElement(tag), properties);
  element.append(...children);
  return element;
}

/** @type {(className: string, ...children: Child[]) => HTMLElement} */
export const box = (className, ...children) => h("div", { className }, ...children);

/** @type {(label: string, place: Values) => HTMLElement} */
export const link = (label, place) => h("a", { href: `#${new URLSearchParams(place)}`, className: "name" }, label);

export const notice = h("div");
notice.setAttribute("role", "alert");

/** @type {() => void} */
export const reload = () => void dispatchEvent(new Event("refresh"));

/** @type {(error: unknown) => void} */
export function report(error) {
  const hasEnded = error instanceof Refusal && /Token|InvalidAccessKeyId/.test(error.code) && session;
  const again = hasEnded ? button("Sign in again", () => setSession(null)) : "";
  notice.replaceChildren(box("notice bad", error instanceof Error ? error.message : String(error), " ", again));
  notice.scrollIntoView({ block: "nearest" });
}

/** @type {(label: string, act: () => unknown, className?: string) => HTMLButtonElement} */
export function button(label, act, className = "") {
  const own = h("button", { type: "button", className }, label);
  own.onclick = async () => {
    own.disabled = true;
    notice.replaceChildren();
    await Promise.resolve().then(act).catch(report);
    own.disabled = false;
  };
  return own;
}

/** @type {(label: string, properties: Partial<HTMLInputElement>) => HTMLElement} */
export const field = (label, properties) => h("label", {}, label, h("input", properties));

/** @type {(className: string, act: (values: Values) => unknown, ...children: Child[]) => HTMLFormElement} */
export function form(className, act, ...children) {
  const own = h("form", { className }, ...children);
  own.onsubmit = (event) => {
    event.preventDefault();
    const values = [...new FormData(own)].map(([name, value]) => [name, String(value)]);
    Promise.resolve(Object.fromEntries(values)).then(act).catch(report);
  };
  return own;
}

/**
 * Opens a dialog. The result is null if it is cancelled.
 * @type {(title: string, verb: string, ...children: Child[]) => Promise<Values | null>}
 */
export function ask(title, verb, ...children) {
  const dialog = document.body.appendChild(h("dialog", { className: "card", ariaLabel: title }));
  return new Promise((resolve) => {
    const confirm = verb && h("button", { className: "primary" }, verb);
    const buttons = box("buttons", button(verb ? "Cancel" : "Close", () => resolve(null)), confirm);
    dialog.append(form("action", resolve, h("h2", {}, title), ...children, buttons));
    dialog.onclose = () => resolve(null);
    dialog.showModal();
  }).finally(() => dialog.remove());
}

/** @type {(headings: string[], rows: Child[][], empty: string) => HTMLElement} */
export function table(headings, rows, empty) {
  if (!rows.length) return box("card empty", empty);
  /** @type {(tag: "td" | "th", cells: Child[]) => HTMLElement} */
  const row = (tag, cells) => h("tr", {}, ...cells.map((cell, at) => h(tag, { className: at ? "n" : "wrap" }, cell)));
  const body = h("tbody", {}, ...rows.map((cells) => row("td", cells)));
  return box("card scroll", h("table", {}, h("thead", {}, row("th", headings)), body));
}

/** @type {(bytes: number) => string} */
export function size(bytes) {
  const power = Math.floor(Math.log2(bytes || 1) / 10);
  return power ? `${(bytes / 1024 ** power).toFixed(1)} ${"KMGTP"[power - 1]}iB` : `${bytes} B`;
}

const TIME = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });

/** @type {(date: string | number) => string} */
export const time = (date) => (date ? TIME.format(new Date(date)) : "–");
