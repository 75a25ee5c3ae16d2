// @ts-check
// The console's session, and its requests to S3 and IAM.

/** @typedef {{bearer: string, account: string, name: string, isRole: boolean, key: string}} Session */
/** @typedef {Record<string, string>} Values */
/**
 * @typedef {object} Options
 * @property {Values} [query]
 * @property {Values} [headers]
 * @property {XMLHttpRequestBodyInit} [body]
 * @property {(bytes: number) => void} [progress]
 * @property {AbortSignal} [signal]
 */

/**
 * It is kept for this tab only. A cookie would also go to the S3 port, which serves users' pages.
 * @type {Session | null}
 */
export const session = JSON.parse(sessionStorage.getItem("session") ?? "null");

/** @type {(next: Session | null) => void} */
export function setSession(next) {
  sessionStorage.setItem("session", JSON.stringify(next));
  location.reload();
}

export class Refusal extends Error {
  /** @param {XMLHttpRequest} reply */
  constructor(reply) {
    super(text(reply.responseXML, "Message") || `The gateway is not reachable (status ${reply.status}).`);
    this.status = reply.status;
    this.code = text(reply.responseXML, "Code");
  }
}

/** @type {(parent: ParentNode | null, name: string) => string} */
export const text = (parent, name) => parent?.querySelector(name)?.textContent ?? "";

/** @type {(reply: XMLHttpRequest, name: string) => Element[]} */
export const all = (reply, name) => [...(reply.responseXML?.querySelectorAll(name) ?? [])];

/** @type {(method: string, url: string, options: Options) => Promise<XMLHttpRequest>} */
function send(method, url, { query, headers, body, progress, signal }) {
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    const abort = () => request.abort();
    if (signal?.aborted) return reject(signal.reason);
    request.open(method, `${url}?${new URLSearchParams(query)}`);
    if (session) request.setRequestHeader("Authorization", `Bearer ${session.bearer}`);
    Object.entries(headers ?? {}).forEach(([name, value]) => request.setRequestHeader(name, value));
    if (progress) request.upload.onprogress = ({ loaded }) => progress(loaded);
    signal?.addEventListener("abort", abort);
    request.onloadend = () => {
      signal?.removeEventListener("abort", abort);
      if (request.status >= 200 && request.status < 300) resolve(request);
      else reject(signal?.reason ?? new Refusal(request));
    };
    request.send(body);
  });
}

/**
 * The slashes of the path are escaped too, so that the browser resolves no dots in a key.
 * @type {(method: string, path: string, options?: Options) => Promise<XMLHttpRequest>}
 */
export const s3 = (method, path, options = {}) => send(method, `./${encodeURIComponent(path)}`, options);

/** @type {(action: string, values?: Values) => Promise<XMLHttpRequest>} */
export const iam = (action, values) => s3("POST", "", { body: new URLSearchParams({ Action: action, ...values }) });

/** @type {(name: string, input?: object) => Promise<any>} */
export const call = async (name, input = {}) =>
  JSON.parse((await send("POST", `_console/${name}`, { body: JSON.stringify(input) })).responseText);
