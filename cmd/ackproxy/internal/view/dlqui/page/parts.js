// Small parts that several screens have.
import { h } from './shared/dom.js';
import { foreign, reveal, revealInLines, sentence } from './text.js';

/** @import { Cause, Counts, LetterRow, Progress } from './types.js' */

/** @type {Record<string, string>} */
export const STATE_NAMES = {
  open: 'Open', unconfirmed: 'Unconfirmed', scheduled: 'Scheduled', closed: 'Closed', all: 'All',
  replayed: 'Replayed', discarded: 'Discarded', accepted: 'Finished',
};

/** @type {Record<string, string>} */
export const STATE_MEANINGS = {
  open: 'Somebody must replay or discard these jobs.',
  unconfirmed: 'These jobs may have finished after all. Look at each before you replay it.',
  scheduled: 'These jobs will be tried again by themselves.',
  closed: 'These jobs were replayed or discarded, or have finished after all.',
};

/**
 * @param {Counts} records
 * @param {string} state one of the states of an address
 * @returns {number}
 */
export function countIn(records, state) {
  /** @type {Record<string, number>} */
  const counts = {
    open: records.open,
    unconfirmed: records.unconfirmed,
    scheduled: records.scheduled ?? 0,
    closed: records.replayed + records.discarded + records.accepted,
    all: records.failed,
  };
  return counts[state];
}

/**
 * @param {Counts} records
 * @returns {number}
 */
export function countNotClosed(records) {
  return records.open + records.unconfirmed + (records.scheduled ?? 0);
}

/**
 * @param {LetterRow} letter
 * @returns {boolean}
 */
export function isClosed(letter) {
  return !['open', 'unconfirmed', 'scheduled'].includes(letter.state);
}

/**
 * @param {LetterRow} letter
 * @returns {HTMLElement}
 */
export function stateBadge(letter) {
  if (letter.failed_again) return h('span.badge.is-failed-again', 'Replayed, failed again');

  const name = STATE_NAMES[letter.state] ?? letter.state;
  const isLate = letter.accepted_late && letter.state === 'open';
  return h(`span.badge.is-${letter.state}`, isLate ? `${name}, finished late` : name);
}

/**
 * @param {Cause} cause
 * @returns {string}
 */
export function causeTitle(cause) {
  if (cause.mixed) return 'Various reasons';
  return reveal(cause.template.replaceAll('<*>', '…') || cause.reason || 'No reason given');
}

/**
 * Says where jobs have failed.
 * @param {{group: string, topic: string}} place
 * @returns {(string | HTMLElement)[]}
 */
export function origin({ group, topic }) {
  if (group && topic) return [foreign(topic), ' → ', foreign(group)];
  return group || topic ? [foreign(group || topic)] : ['Unknown origin'];
}

/**
 * Returns the line below the title of a cause.
 * @param {Cause} cause
 * @returns {(string | HTMLElement)[]}
 */
export function causeSubtitle(cause) {
  const isReasonInTitle = !cause.template || cause.template.startsWith(cause.reason);
  return isReasonInTitle ? origin(cause) : [...origin(cause), ' · ', foreign(cause.reason)];
}

/**
 * Returns the heading of a screen, which gets the focus after a navigation.
 * @param {string} text
 * @returns {HTMLElement}
 */
export function heading(text) {
  return h('h1', { tabIndex: -1 }, text);
}

/**
 * @param {string} label
 * @param {() => void} onclick
 * @param {object} [properties]
 * @returns {HTMLElement}
 */
export function button(label, onclick, properties = {}) {
  return h('button.button', { type: 'button', key: label, onclick, ...properties }, label);
}

export const PRIMARY = { className: 'button primary' };

/**
 * @param {Progress} progress without a total, the bar only shows that something goes on
 * @param {string} label
 * @returns {HTMLElement}
 */
export function progressBar({ done, total }, label) {
  return h('progress', { ariaLabel: label }, total > 0 && { max: total, value: done });
}

/**
 * @param {'bad' | 'warning'} level
 * @param {string} text from the server
 * @returns {HTMLElement}
 */
export function notice(level, text) {
  return h(`p.notice.is-${level}`, sentence(text));
}

/**
 * @param {string[]} lines
 * @returns {HTMLElement}
 */
export function forAdministrator(lines) {
  return h('details.technical', h('summary', 'Details for your administrator'), lines.map(line => h('pre', revealInLines(line))));
}

/**
 * Returns a panel that takes the place of a list.
 * @param {string} title
 * @param {...(string | Node | null | false)} parts
 * @returns {HTMLElement}
 */
export function emptyPanel(title, ...parts) {
  return h('div.empty.panel', h('h2', title), parts.map(part => typeof part === 'string' ? h('p.quiet', part) : part));
}

/**
 * Tells whether the user is about to click or copy something in an element, so that its rows must not move.
 * @param {string} selector
 * @returns {boolean}
 */
export function isInUse(selector) {
  const element = document.querySelector(selector);
  const selection = getSelection();
  if (!element) return false;
  const hasSelectedText = selection !== null && !selection.isCollapsed && element.contains(selection.anchorNode);
  const isPointedAt = element.matches(':hover');
  return hasSelectedText || isPointedAt || element.querySelector(':focus-visible') !== null;
}
