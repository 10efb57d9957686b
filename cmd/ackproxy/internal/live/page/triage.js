// The table of the groups in trouble, in the server's order.
import { $, clock, fill, number, repeat } from './dom.js';
import { short } from './names.js';

/**
 * @typedef {object} Trouble
 * @property {string} group
 * @property {string} state
 * @property {string} kind
 * @property {string} [cause]
 * @property {string} text
 * @property {string[]} [also]
 * @property {string[]} [also_steady]
 * @property {string} [since]
 * @property {number} records
 * @property {{ accepted: number[], failed: number[] }} timeline
 */

/**
 * Draws bars of accepted work, with the failed work on top.
 * @param {HTMLElement} node
 * @param {Trouble['timeline']} timeline
 * @returns {void}
 */
function drawTimeline(node, { accepted, failed }) {
  const top = Math.max(1, ...accepted.map((n, i) => n + failed[i]));
  const height = (/** @type {number} */ n) => Math.ceil(n / top * 14);
  node.querySelector('.accepted')?.setAttribute('d', accepted.map((n, i) => `M${6 * i},16v-${height(n)}h5V16Z`).join(''));
  node.querySelector('.failed')?.setAttribute('d', failed.map((n, i) => `M${6 * i},${16 - height(accepted[i])}v-${height(n)}h5v${height(n)}Z`).join(''));
}

/**
 * Shows the table.
 * @param {Trouble[]} groups
 * @param {string} chosen
 * @returns {void}
 */
export function showTriage(groups, chosen) {
  $('triage')?.toggleAttribute('hidden', !groups.length);
  repeat($('triage-rows'), 't-triage', groups, (/** @type {HTMLElement} */ node, /** @type {Trouble} */ row) => {
    const steady = (row.also_steady ?? []).map(name => `steady: ${name}`);
    const [kind, ...also] = [row.kind, ...row.also ?? [], ...steady].map(name => name.replaceAll('_', ' '));
    fill(node, {
      name: short(row.group, 11),
      cause: [row.cause ? `${kind}: ${short(row.cause, 24)}` : kind, ...also].join('; '),
      state: row.state,
      since: row.since ? clock(Date.parse(row.since)) : '',
      records: row.records ? number(row.records) : '',
    });
    node.className = row.state;
    node.querySelector('button')?.setAttribute('aria-pressed', String(row.group === chosen));
    node.title = `${row.group}: ${row.text}`;
    drawTimeline(node, row.timeline);
  });
}
