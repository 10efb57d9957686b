// The address of a view. It is in the fragment, so that no search reaches the log of a proxy.

/**
 * @typedef {object} Address Without any field, it is that of the causes.
 * @property {string} [cause]
 * @property {string} [search]
 * @property {string} [state] one of STATES
 * @property {number} [page] from 1
 * @property {string} [letter]
 * @property {string} [action] a started action, which is shown above the screen
 */

export const STATES = ['open', 'unconfirmed', 'scheduled', 'closed', 'all'];

/** @returns {Address} */
export function currentAddress() {
  const fields = new URLSearchParams(location.hash.slice(1));
  const page = Number(fields.get('page'));
  return {
    cause: fields.get('cause') ?? '',
    search: fields.get('search')?.trim() ?? '',
    state: STATES.find(state => state === fields.get('state')),
    page: Number.isSafeInteger(page) && page > 1 ? page : 1,
    letter: fields.get('letter') ?? '',
    action: fields.get('action') ?? '',
  };
}

/**
 * @param {Address} address
 * @returns {string}
 */
export function href({ cause, search, state, page = 1, letter, action }) {
  const fields = new URLSearchParams();
  for (const [name, value] of Object.entries({ cause, search, state, page: page > 1 && page, letter, action })) {
    if (value) fields.set(name, String(value));
  }
  return `#${String(fields).replaceAll('%2F', '/')}`;
}

/**
 * Returns the address of the screen alone, without an action above it.
 * @param {Address} address
 * @returns {string}
 */
export function screenHref(address) {
  return href({ ...address, action: '' });
}
