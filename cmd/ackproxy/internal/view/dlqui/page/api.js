// Requests to the server.
import { currentSecret } from './secret.js';

/** @import { Answer } from './types.js' */

// Longer than the server waits for the brokers.
const TIMEOUT_MS = 20_000;

/** @type {Answer<never>} */
const SERVER_GONE = { barrier: 'server', error: 'The server of this page does not answer.' };
/** @type {Answer<never>} */
const LOGIN_EXPIRED = { barrier: 'login', error: 'Your login has expired.' };

/**
 * Sends a request. It never throws: each failure is a sentence in the answer.
 * @template Result
 * @param {string} path below api/
 * @param {object} request
 * @returns {Promise<Answer<Result>>}
 */
export async function ask(path, request) {
  const headers = new Headers({ 'Content-Type': 'application/json' });
  const secret = currentSecret();
  if (secret) headers.set('X-Ackproxy-Secret', secret);

  try {
    const response = await fetch(`api/${path}`, {
      method: 'POST',
      headers,
      body: JSON.stringify(request),
      redirect: 'manual', // only a login proxy redirects, and the secret must not follow
      signal: AbortSignal.timeout(TIMEOUT_MS),
    });
    return await readAnswer(response);
  } catch {
    return SERVER_GONE;
  }
}

/**
 * @template Result
 * @param {Response} response
 * @returns {Promise<Answer<Result>>}
 */
async function readAnswer(response) {
  const isJSON = response.headers.get('Content-Type')?.startsWith('application/json');
  const body = isJSON ? await response.json() : {};
  if (Array.isArray(body.status?.actions)) return body;
  if (response.status === 401 && typeof body.error === 'string') return { barrier: 'secret', error: body.error };

  // Something in front of the server has answered.
  if (response.status === 413) return { error: 'The login proxy refuses a request of this size.' };
  return response.status >= 500 ? SERVER_GONE : LOGIN_EXPIRED;
}
