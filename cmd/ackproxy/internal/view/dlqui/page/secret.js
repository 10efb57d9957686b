// The secret of the link. It is in localStorage, which only this origin can read; a cookie would reach the other ports.

const STORAGE_KEY = 'ackproxy-dlq-secret';
const FITS_HEADER = /^[!-~]+$/;

/** The secret in a browser that stores nothing. */
let unstored = '';

/**
 * Moves a secret from the address to the storage, so that it is in no link that the user copies.
 * @returns {void}
 */
export function takeSecretFromAddress() {
  const fields = new URLSearchParams(location.hash.slice(1));
  const secret = fields.get('secret');
  if (secret === null) return;

  fields.delete('secret');
  history.replaceState(null, '', `#${fields}`);
  if (!FITS_HEADER.test(secret)) return;
  try {
    localStorage.setItem(STORAGE_KEY, secret);
  } catch {
    unstored = secret;
  }
}

/**
 * Reads the storage each time, because another tab may have got a newer secret. Behind a login proxy, there is none.
 * @returns {string}
 */
export function currentSecret() {
  try {
    return unstored || (localStorage.getItem(STORAGE_KEY) ?? '');
  } catch {
    return '';
  }
}
