// All requests of the console. They go to the node that has served the page, with the user's token.

import {cells} from './rows.js';

/** Why the node has not done something. The status is 0 if it has not answered. */
export class Refusal extends Error {
  /** @param {number} status @param {Row} body */
  constructor(status, body) {
    super(body.message);
    this.status = status;
    this.body = body;
  }
}

/** Says `reached` or `lost` for each request, and `expired` if the log-in no longer counts. */
export const link = new EventTarget();

/** @typedef {{body?: BodyInit, signal?: AbortSignal, headers?: Record<string, string>}} Options */

/** @param {string} method @param {string} path @param {Options} options */
async function request(method, path, {body, signal, headers = {}}) {
  const token = sessionStorage.getItem('token');
  /** @type {Response} */
  let response;
  try {
    response = await fetch(path, {method, body, signal, headers: {...(token ? {Authorization: `Bearer ${token}`} : {}), ...headers}});
  } catch (error) {
    if (signal && signal.aborted) throw error;
    link.dispatchEvent(new Event('lost'));
    throw new Refusal(0, {message: 'The node does not answer.'});
  }
  link.dispatchEvent(new Event('reached'));
  if (response.ok) return response;
  if (response.status === 401 && !headers.Authorization) link.dispatchEvent(new Event('expired'));
  throw new Refusal(response.status, await response.json().catch(() => ({message: `The answer has the status ${response.status}.`})));
}

/** @param {AbortSignal} [signal] @returns {(error: unknown) => never} */
const brokenOff = signal => error => {
  throw signal && signal.aborted ? signal.reason || error : new Refusal(0, {message: 'The answer broke off, so rows are missing.'});
};

/** @param {string} path @param {AbortSignal} [signal] @returns {Promise<Row>} */
export const get = async (path, signal) => (await request('GET', path, {signal})).json().catch(brokenOff(signal));

/** @param {string} path @param {Options} options */
export const postForText = async (path, options) => (await request('POST', path, options)).text().catch(brokenOff(options.signal));

/** @param {string} path @param {Options} options @returns {Promise<Row>} */
export const post = async (path, options = {}) => JSON.parse(await postForText(path, options));

/** The console's own SQL relies on the standard search path and time zone, whatever the user's role has set. */
const standard = {'Dataprism-Settings': 'standard'};

/**
 * Runs the console's own SQL.
 * @param {string} text @param {Options} options @returns {Promise<Row[]>}
 */
export async function sql(text, options = {}) {
  const lines = await postForText('sql', {...options, body: text, headers: {...standard, ...options.headers}});
  return lines.split('\n').filter(Boolean).map(line => JSON.parse(line));
}

/** The most rows that are fetched of a user's query. */
export const rowsMax = 1000;

/**
 * Runs a query for the user. Only SQL that the user has typed gets the settings of the user's role.
 * @param {string} text @param {AbortSignal} signal @returns {Promise<Answer>}
 */
export async function query(text, signal, {most = rowsMax, isTyped = false} = {}) {
  const began = performance.now();
  const response = await request('POST', 'sql', {body: text, signal, headers: isTyped ? {} : standard});
  const reader = /** @type {ReadableStream<Uint8Array>} */ (response.body).pipeThrough(new TextDecoderStream()).getReader();
  /** @type {string[]} */
  let lines = [];
  let rest = '';
  while (lines.length <= most) {
    const {value} = await reader.read().catch(brokenOff(signal));
    if (value === undefined) break;
    const parts = value.split('\n');
    parts[0] = rest + parts[0];
    rest = parts.pop() || '';
    lines = lines.concat(parts);
  }
  const isCut = lines.length > most;
  if (isCut) await reader.cancel();
  const list = (/** @type {string} */ name) => (response.headers.get(name) || '').split(',').filter(Boolean).map(decodeURIComponent);
  const rows = lines.slice(0, most).map(cells);
  const columns = rows.length ? rows[0].names : list('Dataprism-Columns');
  return {
    columns, rows: rows.map(row => row.values), isCut, stale: list('Dataprism-Stale'), milliseconds: performance.now() - began,
    notice: decodeURIComponent(response.headers.get('Dataprism-Notice') || ''),
    hasRows: response.headers.has('Dataprism-Columns') || columns.join() !== 'result',
  };
}
