// Says why the page is not up to date, or not complete.
import { h, number } from './shared/dom.js';
import { button, emptyPanel, forAdministrator, heading, notice, progressBar } from './parts.js';
import { moment, sentence } from './text.js';

/** @import { Barrier, Status } from './types.js' */

/**
 * @typedef {object} Condition What the latest response has said.
 * @property {Status} [status] the last one that has arrived
 * @property {string} [error]
 * @property {Barrier} [barrier]
 * @property {string} [barredSince]
 */

/**
 * Returns the state of the connection: its name for the style sheet, and its word for the header.
 * @param {Condition} condition
 * @returns {[string, string]}
 */
export function describeLink({ status, barrier }) {
  if (barrier) return ['outage', barrier === 'server' ? 'Not connected' : 'No access'];
  if (status?.problem) return ['outage', 'Not up to date'];
  return !status || status.loading ? ['connecting', 'Loading'] : ['live', 'Live'];
}

/**
 * @param {Condition} condition
 * @param {boolean} hasResult whether a screen shows data
 * @returns {HTMLElement[]}
 */
export function drawNotices({ status, error = '', barrier, barredSince = '' }, hasResult) {
  const readAt = status?.read_at;
  const oldData = hasResult && readAt ? `What you see is from ${moment(readAt)}. ` : '';
  const consequence = `${oldData}Nothing can be replayed or discarded for now.`;

  if (barrier === 'secret') return [drawOutage(error, oldData)];
  if (barrier) {
    const remedy = barrier === 'login' ? button('Log in again', () => location.reload()) : null;
    return [drawOutage(error, `No answer since ${moment(barredSince)}. ${consequence} This page keeps trying.`, remedy)];
  }
  if (status?.problem) {
    const { text, since, cause } = status.problem;
    return [drawOutage(text, `This has been so since ${moment(since)}. ${consequence} This page keeps trying.`, forAdministrator([cause]))];
  }

  const unlisted = (status?.unlisted ?? []).map(text => notice('warning', text));
  return error && hasResult ? [drawOutage(error, 'What you see may be out of date.'), ...unlisted] : unlisted;
}

/**
 * @param {string} cause
 * @param {string} consequence
 * @param {HTMLElement | null} [more]
 * @returns {HTMLElement}
 */
function drawOutage(cause, consequence, more) {
  return h('div.outage.notice.is-bad', h('p', h('b', sentence(cause))), consequence && h('p', consequence), more);
}

/**
 * Returns what takes the place of a screen that has no result.
 * @param {Condition} condition
 * @returns {HTMLElement}
 */
export function drawPlaceholder({ status, error, barrier }) {
  let panel;
  if (barrier || status?.problem) {
    panel = emptyPanel('Nothing can be shown yet', 'The message above says why.');
  } else if (error) {
    panel = emptyPanel('This cannot be shown', h('p', sentence(error)), h('p', h('a', { href: '#' }, 'Go to all causes')));
  } else {
    const read = status?.loading?.done ?? 0;
    panel = emptyPanel('Reading the dead letters…', progressBar({ done: 0, total: 0 }, 'Reading'), read > 0 && `${number(read)} so far`);
  }
  return h('div.placeholder', h('div.title', heading('Dead letters')), panel);
}
