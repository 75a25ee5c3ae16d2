// @ts-check
// Uploads files and folders, large files in parts. They go on while the user browses.
import { Refusal, s3, text } from "./console-api.js";
import { ask, box, button, h, reload, size } from "./console-widgets.js";

const PART_BYTES = 16 << 20;
const PARTS_MAX = 10000;
const PARTS_AT_ONCE = 3;
const ATTEMPTS = 7;

export const uploads = h("div", { id: "uploads", className: "card" });
let running = 0;
addEventListener("beforeunload", (event) => running && event.preventDefault());

/**
 * Outlasts a gateway's restart. By the ID, a repetition has no second effect.
 * @type {typeof s3}
 */
async function persist(method, path, options) {
  const id = crypto.getRandomValues(new Uint32Array(4)).join("-");
  for (let attempt = 1; ; attempt++) {
    const headers = { ...options?.headers, "amz-sdk-invocation-id": id, "amz-sdk-request": `attempt=${attempt}` };
    try {
      return await s3(method, path, { ...options, headers });
    } catch (error) {
      if (attempt === ATTEMPTS || !(error instanceof Refusal && [0, 500, 502, 503, 504].includes(error.status))) throw error;
      await new Promise((resolve) => setTimeout(resolve, 250 << attempt));
    }
  }
}

/** @type {(path: string, file: File, progress: (bytes: number) => void, signal: AbortSignal, replaces: boolean) => Promise<unknown>} */
async function put(path, file, progress, signal, replaces) {
  /** @type {Record<string, string>} */
  const condition = replaces ? {} : { "If-None-Match": "*" };
  const headers = { "Content-Type": file.type || "application/octet-stream" };
  if (file.size <= PART_BYTES) return persist("PUT", path, { headers: { ...headers, ...condition }, body: file, progress, signal });
  const begun = await persist("POST", path, { headers, query: { uploads: "" }, signal });
  const query = { uploadId: text(begun.responseXML, "UploadId") };
  const bytes = Math.max(PART_BYTES, Math.ceil(file.size / PARTS_MAX));
  const parts = Array.from({ length: Math.ceil(file.size / bytes) }, () => ({ sent: 0, xml: "" }));
  const queue = parts.entries();
  const work = async () => {
    for (const [at, part] of queue) {
      const reply = await persist("PUT", path, {
        query: { ...query, partNumber: `${at + 1}` },
        body: file.slice(at * bytes, (at + 1) * bytes),
        signal,
        progress: (sent) => {
          part.sent = sent;
          progress(parts.reduce((sum, one) => sum + one.sent, 0));
        },
      });
      part.xml = `<Part><PartNumber>${at + 1}</PartNumber><ETag>${reply.getResponseHeader("ETag")}</ETag></Part>`;
    }
  };
  try {
    await Promise.all(Array.from({ length: PARTS_AT_ONCE }, work));
    const body = `<CompleteMultipartUpload>${parts.map((part) => part.xml).join("")}</CompleteMultipartUpload>`;
    return await persist("POST", path, { headers: condition, query, body, signal });
  } catch (error) {
    await s3("DELETE", path, { query }).catch(() => null);
    throw error;
  }
}

/** @type {(folder: string, files: [string, File][]) => Promise<void>} */
export async function upload(folder, files) {
  if (!files.length) return;
  const stop = new AbortController();
  const total = files.reduce((sum, [, file]) => sum + file.size, 0);
  const [bar, label] = [h("progress", { max: total || 1, value: 0, ariaLabel: "Upload" }), h("span")];
  const control = button("Cancel", () => stop.abort(new Error("It was cancelled.")));
  const row = uploads.appendChild(box("toolbar", label, control, bar));
  let [done, count, replaces] = [0, 0, false];
  running++;
  try {
    for (const [name, file] of files) {
      label.textContent = `${name} (${count + 1} of ${files.length}, ${size(total)} in all)`;
      const send = () => put(folder + name, file, (bytes) => (bar.value = done + bytes), stop.signal, replaces);
      // The first request spares an upload in vain. The condition decides.
      const exists = (!replaces && await s3("HEAD", folder + name).catch(() => null)) ||
        !await send().then(() => true).catch((error) => error.status !== 412 && Promise.reject(error));
      if (exists) {
        replaces = !!await ask(`${name} exists`, "Replace", "Replace it, and any others of this upload that exist?");
        if (!replaces) throw new Error(`${name} exists.`);
        await send();
      }
      [done, count] = [done + file.size, count + 1];
    }
    label.textContent = `Uploaded ${count === 1 ? files[0][0] : `${count} files`}, ${size(total)}.`;
  } catch (error) {
    stop.abort();
    label.className = "danger";
    label.textContent = `The upload stopped at ${files[count][0]}, after ${count} of ${files.length} files. ${error}`;
  }
  running--;
  row.replaceChildren(label, button("Dismiss", () => row.remove()));
  if (document.querySelector("input[type=file]")) reload();
}

/** @type {(entry: FileSystemEntry) => Promise<[string, File][]>} */
async function walk(entry) {
  if (entry.isFile) {
    const file = await new Promise((...ends) => /** @type {FileSystemFileEntry} */ (entry).file(...ends));
    return [[entry.fullPath.slice(1), file]];
  }
  const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
  const found = [];
  for (;;) {
    /** @type {FileSystemEntry[]} */
    const some = await new Promise((...ends) => reader.readEntries(...ends));
    if (!some.length) return found.length ? found.flat() : [[`${entry.fullPath.slice(1)}/`, new File([], "")]];
    found.push(...await Promise.all(some.map(walk)));
  }
}

/** @type {(data: DataTransfer) => Promise<[string, File][]>} */
export async function dropped(data) {
  const entries = [...data.items].flatMap((item) => item.webkitGetAsEntry() ?? []);
  if (!entries.some((entry) => entry.isDirectory)) return [...data.files].map((file) => [file.name, file]);
  return (await Promise.all(entries.map(walk))).flat();
}
