// Screens draw themselves anew for each result. This file changes only what differs, so that the focus, selected text,
// typed text and unfolded details stay.

const HANDLERS = ['onclick', 'onchange', 'oninput', 'onsubmit'];

/**
 * Returns what makes a node the same as one of the last drawing: its property "key", or else its tag and first class.
 * @param {Node & {key?: string}} node
 * @returns {string}
 */
function identify(node) {
  const firstClass = node instanceof Element ? node.classList.item(0) : '';
  return `${node.nodeName} ${node.key ?? firstClass}`;
}

/**
 * Makes the children of a node equal to the wanted nodes.
 * @param {Node} parent
 * @param {Node[]} wanted
 * @returns {void}
 */
export function patch(parent, wanted) {
  /** @type {Map<string, ChildNode[]>} */
  const unused = new Map();
  for (const child of parent.childNodes) {
    const alike = unused.get(identify(child)) ?? [];
    alike.push(child);
    unused.set(identify(child), alike);
  }

  const children = wanted.map(node => {
    const existing = unused.get(identify(node))?.shift();
    if (existing) update(existing, node);
    return existing ?? node;
  });
  for (const child of [...unused.values()].flat()) child.remove();
  arrange(parent, children);
}

/**
 * Puts the children in order. A node that moves loses the focus, so the others move around the one that has it.
 * @param {Node} parent
 * @param {Node[]} children
 * @returns {void}
 */
function arrange(parent, children) {
  let next = parent.firstChild;
  for (const child of children) {
    if (child === next || child.contains(document.activeElement)) {
      next = child.nextSibling;
    } else {
      parent.insertBefore(child, next);
    }
  }
}

/**
 * @param {Node} node
 * @param {Node} wanted
 * @returns {void}
 */
function update(node, wanted) {
  if (!(node instanceof Element && wanted instanceof Element)) {
    if (node.nodeValue !== wanted.nodeValue) node.nodeValue = wanted.nodeValue;
    return;
  }

  for (const name of node.getAttributeNames()) {
    const isUsersChoice = name === 'open';
    if (!wanted.hasAttribute(name) && !isUsersChoice) node.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (node.getAttribute(name) !== value) node.setAttribute(name, value);
  }
  for (const name of HANDLERS) Reflect.set(node, name, Reflect.get(wanted, name));
  if (node instanceof HTMLInputElement && wanted instanceof HTMLInputElement) {
    node.checked = wanted.checked;
    node.indeterminate = wanted.indeterminate;
  }
  patch(node, [...wanted.childNodes]);
}
