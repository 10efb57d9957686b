// Turns data into text that is safe to read: keys, values, names, sentences and times.
import { h, plural } from './shared/dom.js';
import { prose } from './shared/prose.js';

// Characters that cannot be seen, or that change the direction of their neighbours.
const HIDDEN = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\p{Default_Ignorable_Code_Point}]/gu;
const LAYOUT = ['\n', '\t'];

/**
 * @param {string} character
 * @returns {string}
 */
function nameOf(character) {
  const code = character.codePointAt(0) ?? 0;
  return `‹U+${code.toString(16).toUpperCase().padStart(4, '0')}›`;
}

/**
 * Spells out the characters with which one key could look like another.
 * @param {string} text
 * @returns {string}
 */
export function reveal(text) {
  return text.replace(HIDDEN, nameOf);
}

/**
 * Is like reveal, but keeps lines and indentation.
 * @param {string} text
 * @returns {string}
 */
export function revealInLines(text) {
  return text.replace(HIDDEN, character => LAYOUT.includes(character) ? character : nameOf(character));
}

/**
 * Returns a text that others have chosen. Right-to-left script in it does not reorder the words around it.
 * @param {string} text
 * @returns {HTMLElement}
 */
export function foreign(text) {
  return h('bdi', { dir: 'ltr' }, reveal(text));
}

/**
 * @param {string} user empty if the name is not known
 * @returns {(string | HTMLElement)[]}
 */
export function byUser(user) {
  return user ? [' by ', foreign(user)] : [];
}

/**
 * Returns the nodes of a sentence from the server, with its quoted names set off.
 * @param {string} text
 * @returns {(string | HTMLElement)[]}
 */
export function sentence(text) {
  return prose(reveal(text));
}

const MOMENT = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium', timeStyle: 'long' });

/**
 * Returns a time in the user's zone, which it names.
 * @param {string} time
 * @returns {string}
 */
export function moment(time) {
  return MOMENT.format(new Date(time));
}

/**
 * Returns a time span in one unit.
 * @param {number} ms
 * @returns {string}
 */
export function span(ms) {
  const minutes = Math.floor(ms / 60_000);
  const hours = Math.floor(minutes / 60);
  if (hours >= 48) return plural(Math.floor(hours / 24), 'day');
  if (hours >= 1) return `${hours}\u00a0h`;
  return minutes >= 1 ? `${minutes}\u00a0min` : 'under a minute';
}

/**
 * Returns how long ago a time was. It has no seconds, which would keep the page restless.
 * @param {string | undefined} time
 * @param {string} now by the server's clock
 * @returns {HTMLElement | null}
 */
export function age(time, now) {
  if (!time) return null;
  const ms = Date.parse(now) - Date.parse(time);
  return h('time', { dateTime: time, title: moment(time) }, ms < 60_000 ? 'just now' : `${span(ms)} ago`);
}
