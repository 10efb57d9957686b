// The result of a submitted search: a sentence, and the groups among which the user can choose.
import { $, h } from './dom.js';
import { addressOf, formatPlace } from './address.js';
import { short } from './names.js';
import { prose, quote } from './prose.js';

/** @typedef {{ kind?: string, groups?: string[], error?: string }} Result */

/**
 * Shows a sentence below the search field, or nothing.
 * @param {string} sentence
 * @param {Node[]} [links]
 * @returns {void}
 */
export function showFound(sentence, links = []) {
  $('found')?.replaceChildren(...sentence ? prose(sentence) : [], ...links);
}

/**
 * Says what a search has found, unless that is a single thing, which the page then shows.
 * @param {Result} result
 * @param {import('./address.js').View} view what the page shows for it
 * @returns {void}
 */
export function showResult({ kind, groups = [], error }, view) {
  const subject = quote(view.place ? formatPlace(view.place) : view.search);
  if (error) {
    showFound(`The search for ${subject} failed: ${error}. Try again.`);
  } else if (!kind) {
    showFound(`No group, topic, member or proxy on this page has ${subject} in its name.`);
  } else if (kind === 'record' && !groups.length) {
    showFound(`No group on this page reads the topic of ${subject}.`);
  } else if (groups.length > 1 && kind !== 'proxy' && kind !== 'group') {
    const link = (/** @type {string} */ group) =>
      h('a', { href: addressOf({ ...view, group }), item: group, title: group, ariaCurrent: String(group === view.group) }, short(group, 18));
    showFound(`Several groups match ${subject}:`, groups.map(link));
  } else {
    showFound('');
  }
}
