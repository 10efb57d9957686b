// The table of proxies. The server writes its texts, which are those of "ackproxy status".
import { $, fill, h, plural } from './dom.js';
import { say } from './prose.js';

/**
 * @typedef {{ text: string, marked?: boolean }} Cell
 * @typedef {{ cells: Cell[], remarks?: string[] }} Row
 * @typedef {{ columns: string[], rows: Row[], scope: string[], marked: number }} Proxies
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
 * Shows the table, and a link to it among the problems.
 * @param {Proxies} proxies
 * @returns {void}
 */
export function showProxies({ columns, rows, scope, marked }) {
  $('proxies')?.toggleAttribute('hidden', !rows.length);
  $('proxies-marked')?.toggleAttribute('hidden', !marked);
  fill($('proxies-marked'), { text: `${plural(marked, 'proxy needs', 'proxies need')} attention` });
  fill($('proxies-scope'), { text: scope.join(' ') });
  const head = $('proxy-columns');
  if (head && !head.children.length) head.append(...columns.map(name => h('th', { scope: 'col' }, name)));
  const table = /** @type {HTMLTableElement} */ (head?.closest('table'));
  while (table.tBodies.length > rows.length) table.tBodies[rows.length].remove();
  rows.forEach((row, i) => showProxy(table.tBodies[i] ?? table.appendChild(newBody()), row, columns));
}
