// Helpers for changing the page in place, so that elements under the mouse or with the focus are not replaced.
export const $ = id => document.getElementById(id);

/** Creates an element: h('p.state', {title: '…'}, 'text', child). */
export function h(name, ...parts) {
  const [tag, ...classes] = name.split('.'), node = document.createElement(tag);
  if (classes.length) node.className = classes.join(' ');
  for (const part of parts.flat()) if (part?.constructor === Object) Object.assign(node, part); else if (part != null && part !== false) node.append(part);
  return node;
}

/** Updates the text of the elements in `node` that have data-f="key". */
export function fill(node, texts) {
  node.fields ??= Object.fromEntries([node, ...node.querySelectorAll('[data-f]')].filter(e => e.dataset.f).map(e => [e.dataset.f, e]));
  for (const [key, text] of Object.entries(texts)) if (node.fields[key].textContent !== String(text)) node.fields[key].textContent = text;
  return node;
}

/** Gives `parent` one copy of the template for each item. Existing copies are reused. */
export function repeat(parent, template, items, update) {
  while (parent.children.length > items.length) parent.lastElementChild.remove();
  items.forEach((item, i) => {
    const node = parent.children[i] ?? parent.appendChild($(template).content.firstElementChild.cloneNode(true));
    node.item = item;
    update(node, item, i);
  });
}

export const number = n => n.toLocaleString('en');
export const plural = (n, one, many = one + 's') => `${number(n)} ${n === 1 ? one : many}`;
export const seconds = ms => `${Math.max(0, Math.round(ms / 1000))}\u00a0s`;
let utcOffsetMs = 0;
const inZone = ms => new Date(Number(ms) + utcOffsetMs).toJSON() ?? '';
export const clock = ms => inZone(ms).slice(11, 19);
export const day = ms => inZone(ms).slice(0, 10);

/** Makes all times use the server's zone, which its sentences have, too. Returns the name of the zone. */
export function useZone(offsetSeconds) {
  utcOffsetMs = offsetSeconds * 1000;
  return offsetSeconds ? `UTC${offsetSeconds < 0 ? '−' : '+'}${new Date(Math.abs(utcOffsetMs)).toJSON().slice(11, 16)}` : 'UTC';
}

export function ago(ms) { return ms < 60_000 ? seconds(ms) : ms < 3_600_000 ? `${Math.floor(ms / 60_000)}\u00a0min` : `${Math.floor(ms / 3_600_000)}\u00a0h`; }

/**
 * Returns a time span with two units at most: "45 s", "20 min 3 s", "2 h 5 min".
 * @param {number} ms
 * @returns {string}
 */
export function lasting(ms) {
  const total = Math.max(0, Math.round(ms / 1000));
  if (total < 60) return seconds(ms);
  if (total < 3600) return `${Math.floor(total / 60)}\u00a0min ${total % 60}\u00a0s`;
  return `${Math.floor(total / 3600)}\u00a0h ${Math.floor(total / 60) % 60}\u00a0min`;
}

/**
 * Returns a rate with about two digits, so that a rare event does not look like none.
 * @param {number} perSecond
 * @returns {string}
 */
export function rate(perSecond) {
  if (perSecond >= 10) return number(Math.round(perSecond));
  return perSecond.toFixed(perSecond > 0 && perSecond < 0.1 ? 2 : 1);
}

/**
 * Copies the text of an element. Only a page of this machine or with TLS has the clipboard, so otherwise the text is selected.
 * @param {Element} code
 * @param {Element} button
 * @returns {Promise<void>}
 */
export async function copy(code, button) {
  try {
    await navigator.clipboard.writeText(code.textContent?.trim() ?? '');
    button.textContent = 'Copied';
  } catch {
    getSelection()?.selectAllChildren(code);
    button.textContent = 'Selected';
  }
}
