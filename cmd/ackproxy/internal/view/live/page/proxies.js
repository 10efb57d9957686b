// The table of proxies. The server writes its texts, which are those of "ackproxy status".
import { $, clock, fill, h, plural } from './dom.js';
import { say } from './prose.js';

/**
 * @typedef {{ text: string, marked?: boolean }} Cell
 * @typedef {{ cells: Cell[], remarks?: string[] }} Row
 * @typedef {{ columns: string[], rows: Row[], scope: string[], marked: number, found: number }} Proxies
 */

/**
 * Changes a text only if it differs, so that the user can copy it.
 * @param {Element} node
 * @param {string} text
 * @returns {void}
 */
function write(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

/** @returns {HTMLTableSectionElement} */
function newBody() {
  return h('tbody', h('tr', h('th', { scope: 'row' })), h('tr', h('td.remarks')));
}

/**
 * Shows one proxy: its cells, and below them its remarks.
 * @param {HTMLTableSectionElement} body
 * @param {Row} row
 * @param {string[]} columns
 * @returns {void}
 */
function showProxy(body, { cells, remarks = [] }, columns) {
  const [first, second] = body.rows;
  cells.forEach((cell, i) => {
    const node = first.cells[i] ?? first.insertCell();
    write(node, cell.text);
    node.classList.toggle('marked', Boolean(cell.marked));
    node.dataset.label = columns[i];
  });
  second.hidden = !remarks.length;
  second.cells[0].colSpan = cells.length;
  say(second.cells[0], remarks.map(remark => `This proxy ${remark}.`).join(' '));
}

/**
 * Returns a row whose state and age say that they are from an earlier time.
 * @param {Row} row
 * @param {string[]} columns
 * @param {number} time
 * @returns {Row}
 */
function asOf(row, columns, time) {
  /** @type {Record<string, (text: string) => string>} */
  const reword = { 'state': text => `unknown (was ${text})`, 'last seen': text => text.replace(/ago$/, `before ${clock(time)}`) };
  return { ...row, cells: row.cells.map((cell, i) => ({ ...cell, text: reword[columns[i]]?.(cell.text) ?? cell.text })) };
}

/**
 * Shows the table, and a link to it among the problems.
 * @param {Proxies} proxies
 * @param {number} staleSince 0 while they are current
 * @returns {void}
 */
export function showProxies({ columns, rows, scope, marked, found }, staleSince) {
  $('proxies')?.toggleAttribute('hidden', !rows.length);
  $('proxies-marked')?.toggleAttribute('hidden', !marked);
  fill($('proxies-marked'), { text: `${plural(marked, 'proxy needs', 'proxies need')} attention` });
  fill($('proxies-scope'), { text: scope.join(' ') });
  const head = $('proxy-columns');
  if (head && !head.children.length) head.append(...columns.map(name => h('th', { scope: 'col' }, name)));
  const table = /** @type {HTMLTableElement} */ (head?.closest('table'));
  while (table.tBodies.length > rows.length) table.tBodies[rows.length].remove();
  rows.forEach((row, i) => {
    const body = table.tBodies[i] ?? table.appendChild(newBody());
    body.classList.toggle('found', i < found);
    showProxy(body, staleSince ? asOf(row, columns, staleSince) : row, columns);
  });
}
