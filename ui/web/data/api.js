// Requests to the controller. A response with status 400 or above becomes an ApiError with the
// server's message.
import { learnDate } from '../lib/format.js';

const setting = (name) => document.querySelector(`meta[name=wiber-${name}]`).content;
const isSet = (name) => setting(name) === 'true';

// limited: the user is not admin, and may only read and publish as spec.access allows.
export const limited = isSet('limited');
// mayPublish is false if the controller rejects all requests that change something.
export const mayPublish = !isSet('read-only');
// readOnly: the user cannot change clusters, nodes or topics.
export const readOnly = limited || !mayPublish;
// scaleElsewhere says where to add and remove nodes, if the page is not the place for it.
export const scaleElsewhere = setting('scale-elsewhere');
// mayScale: the user can add and remove nodes.
export const mayScale = !readOnly && !scaleElsewhere;

export class ApiError extends Error {
  constructor(status, code, message, retryAfter, causes) {
    super(message);
    this.causes = causes; // the errors of an invalid manifest, or undefined
    this.retryAfter = retryAfter; // delay in seconds that the server requests, or undefined
    this.status = status; // 0: no response
    this.code = code;
  }
}

// path adds a query to a path, without parameters that are undefined or ''.
export function path(base, query = {}) {
  const q = new URLSearchParams();
  for (const [k, v] of Object.entries(query)) if (v !== undefined && v !== null && v !== '') q.set(k, v);
  const tail = q.toString();
  return tail ? base + '?' + tail : base;
}

/**
 * Returns a path of the API for objects.
 * @param {string} rest the part after the version
 * @param {object} [query]
 * @returns {string}
 */
export const apiPath = (rest, query) => path(`/apis/wiber.dev/v1alpha1/${rest}`, query);

// objectPath returns the path of an object. kind is clusters, nodes, topics or groups.
export const objectPath = (kind, name, query) => apiPath(`${kind}/${encodeURIComponent(name)}`, query);

/** The media type of YAML. A body of this type is a string, and is sent as it is. */
export const yamlType = 'application/yaml';

async function request(method, url, { body, type = 'application/json', accept, signal, timeout = 20000 } = {}) {
  const limit = AbortSignal.timeout(timeout);
  let response;
  try {
    response = await fetch(url, {
      method,
      body: body === undefined || type === yamlType ? body : JSON.stringify(body),
      headers: { ...(accept && { Accept: accept }), ...(body !== undefined && { 'Content-Type': type }) },
      signal: signal ? AbortSignal.any([signal, limit]) : limit,
    });
  } catch (err) {
    if (signal?.aborted) throw err;
    if (limit.aborted) throw new ApiError(0, 'TIMEOUT', `no response within ${timeout / 1000} s`);
    throw new ApiError(0, 'UNREACHABLE', 'the controller does not respond');
  }
  learnDate(response.headers.get('Date'));
  return response;
}

async function refuse(response) {
  const text = await response.text();
  let code = response.statusText || String(response.status);
  let message = text.trim() || code;
  let causes;
  try {
    const b = JSON.parse(text);
    if (b.error) [code, message] = [b.error.code, b.error.message];
    else if (b.message) [code, message, causes] = [b.reason || code, b.message, b.details?.causes];
  } catch {
    // not JSON: use the text
  }
  throw new ApiError(response.status, code, message, Number.parseInt(response.headers.get('Retry-After'), 10) || undefined, causes);
}

// get returns the JSON of a response.
export async function get(url, options) {
  const response = await request('GET', url, options);
  if (!response.ok) await refuse(response);
  return response.json();
}

// getText returns the text of a response. options.accept is the media type to ask for.
export async function getText(url, options) {
  const response = await request('GET', url, options);
  if (!response.ok) await refuse(response);
  return response.text();
}

// post requests an action, put stores an object, and remove deletes one. These calls may take long,
// because the server may wait for nodes to start or stop. type is the media type of body.
export const post = (url, body, type) => change('POST', url, body, type);
export const put = (url, body, type) => change('PUT', url, body, type);
export const remove = (url) => change('DELETE', url);

const change = async (method, url, body, type) => (await send(method, url, body, type)).value;

/**
 * Requests a change like post, put and remove, and also returns the server's warnings.
 * @param {string} method
 * @param {string} url
 * @param {unknown} [body]
 * @param {string} [type]
 * @returns {Promise<{value: any, warnings: string[]}>}
 */
export async function send(method, url, body, type) {
  const response = await request(method, url, { body, type, timeout: 120000 });
  if (!response.ok) await refuse(response);
  const quoted = response.headers.get('Warning')?.match(/"(?:[^"\\]|\\.)*"/g) ?? [];
  return { value: await response.json(), warnings: quoted.map((q) => q.slice(1, -1).replace(/\\(.)/g, '$1')) };
}

// socketURL returns the WebSocket address of a path.
export const socketURL = (p) => location.origin.replace(/^http/, 'ws') + p;
