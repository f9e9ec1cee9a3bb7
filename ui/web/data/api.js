// Requests to the controller. A response with status 400 or above becomes an ApiError with the
// server's message.
import { learnDate } from '../lib/format.js';

const isSet = (name) => document.querySelector(`meta[name=wiber-${name}]`).content === 'true';

// limited: the user is not admin, and may only read and publish as spec.access allows.
export const limited = isSet('limited');
// mayPublish is false if the controller rejects all requests that change something.
export const mayPublish = !isSet('read-only');
// readOnly: the user cannot change clusters, nodes or topics.
export const readOnly = limited || !mayPublish;

export class ApiError extends Error {
  constructor(status, code, message, retryAfter) {
    super(message);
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

// objectPath returns the path of an object. kind is clusters, nodes, topics or groups.
export const objectPath = (kind, name, query) => path(`/apis/wiber.dev/v1alpha1/${kind}/${encodeURIComponent(name)}`, query);

async function request(method, url, { body, type = 'application/json', accept, signal, timeout = 20000 } = {}) {
  const limit = AbortSignal.timeout(timeout);
  let response;
  try {
    response = await fetch(url, {
      method,
      body: body === undefined ? undefined : JSON.stringify(body),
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
  try {
    const b = JSON.parse(text);
    if (b.error) [code, message] = [b.error.code, b.error.message];
    else if (b.message) [code, message] = [b.reason || code, b.message];
  } catch {
    // not JSON: use the text
  }
  throw new ApiError(response.status, code, message, Number.parseInt(response.headers.get('Retry-After'), 10) || undefined);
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
export const put = (url, body) => change('PUT', url, body);
export const remove = (url) => change('DELETE', url);

async function change(method, url, body, type) {
  const response = await request(method, url, { body, type, timeout: 120000 });
  if (!response.ok) await refuse(response);
  return response.json();
}

// socketURL returns the WebSocket address of a path.
export const socketURL = (p) => location.origin.replace(/^http/, 'ws') + p;
