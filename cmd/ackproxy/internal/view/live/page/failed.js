// The list of the selected group's latest failed records.
import { $, clock, day, fill, number, repeat } from './dom.js';
import { formatPlace } from './address.js';
import { short } from './names.js';
import { fillSentences } from './prose.js';

/**
 * @typedef {object} FailedRecord
 * @property {string} topic
 * @property {number} partition
 * @property {number} offset
 * @property {number} at
 * @property {string} cause
 * @property {string} client_id
 * @property {string} [proxy] if there are several
 * @property {number} [attempts]
 * @property {string} dead_letter its place, or that the record is lost
 * @property {boolean} [lost]
 */

/** Whose records the list has. */
let shownScope = '';

/**
 * Returns the rows that the list has now, with their latest values.
 * @param {FailedRecord[]} records
 * @param {HTMLElement} list
 * @returns {FailedRecord[]}
 */
function inShownOrder(records, list) {
  const latest = new Map(records.map(record => [formatPlace(record), record]));
  const rows = /** @type {(Element & { item: FailedRecord })[]} */ ([...list.children]);
  return rows.map(({ item }) => latest.get(formatPlace(item)) ?? item);
}

/**
 * Shows the list. No row moves while the user points at it or goes through it with the keyboard.
 * @param {FailedRecord[]} records the newest first
 * @param {number} now
 * @param {string} opened the record whose history is shown
 * @param {string} scope names the group and the connection; the rows of another scope are never held
 * @returns {void}
 */
export function showFailed(records, now, opened, scope) {
  const list = /** @type {HTMLElement} */ ($('failed-rows'));
  const canHold = scope === shownScope && records.length > 0 && list.children.length > 0;
  const rows = canHold && list.matches(':hover, :has(:focus-visible)') ? inShownOrder(records, list) : records;
  shownScope = scope;
  const isHeld = rows.length > 0 && formatPlace(rows[0]) !== formatPlace(records[0]);
  fill($('failed-remark'), { text: !rows.length ? 'None in the events that this page has read.' : isHeld ? 'Newer records appear when you leave the list.' : '' });
  list.closest('table')?.toggleAttribute('hidden', !rows.length);
  $('failed-link')?.toggleAttribute('hidden', !rows.length);

  repeat(list, 't-failed', rows, (/** @type {HTMLElement} */ node, /** @type {FailedRecord} */ record) => {
    const { fields } = fill(node, {
      record: `${short(record.topic, 8)}/${record.partition}/${record.offset}`,
      time: day(record.at) === day(now) ? clock(record.at) : `${day(record.at)} ${clock(record.at)}`,
      worker: short(record.client_id, 9) + (record.proxy ? ` on ${short(record.proxy, 9)}` : ''),
      attempts: record.attempts ? number(record.attempts) : 'not known',
    });
    fillSentences(node, { cause: record.cause, dead_letter: record.dead_letter });
    fields.dead_letter.className = record.lost ? 'late' : '';
    fields.record.title = formatPlace(record);
    fields.record.setAttribute('aria-current', String(formatPlace(record) === opened));
    node.className = formatPlace(record) === opened ? 'open' : '';
  });
}
