// Keeps the lists of the first screen above its lower edge: what has no room waits behind a button.
import { number } from './dom.js';

const wide = matchMedia('(min-width: 1181px)');

/**
 * Hides the last items of a panel that have no room, unless the user has asked for all.
 * @param {HTMLElement} panel
 * @returns {void}
 */
function fold(panel) {
  const button = /** @type {HTMLElement} */ (panel.querySelector('.more'));
  const items = [...panel.querySelectorAll('[data-folds] > *')];
  const overflows = () => Math.max(...[...panel.children].map(part => part.getBoundingClientRect().bottom)) + scrollY > innerHeight - 4;
  for (const item of items) item.classList.remove('folded');
  let shown = items.length;
  button.hidden = panel.classList.contains('unfolded') || !wide.matches || shown < 2 || !overflowsWithout(button, overflows);
  while (!button.hidden && shown > 1 && overflows()) items[--shown].classList.add('folded');
  const text = `Show ${number(items.length - shown)} more`;
  if (button.textContent !== text) button.textContent = text;
  button.hidden ||= shown === items.length;
}

/**
 * Measures without the room that the button takes. A hidden button would lose the focus.
 * @param {HTMLElement} button
 * @param {() => boolean} overflows
 * @returns {boolean}
 */
function overflowsWithout(button, overflows) {
  button.style.position = 'fixed';
  button.style.top = '0';
  const result = overflows();
  button.style.position = button.style.top = '';
  return result;
}

const panels = /** @type {HTMLElement[]} */ ([...document.querySelectorAll('.more')].map(button => button.parentElement));

/** @returns {void} */
export function foldAll() {
  panels.forEach(fold);
}

/**
 * Forgets what the user has unfolded about a group.
 * @returns {void}
 */
export function foldAnew() {
  for (const panel of panels) panel.classList.toggle('unfolded', panel.matches('nav.unfolded'));
  for (const details of document.querySelectorAll('#notes details')) details.removeAttribute('open');
}

for (const panel of panels) {
  panel.addEventListener('click', event => {
    if (!(/** @type {Element} */ (event.target)).closest('.more, summary')) return;
    panel.classList.add('unfolded');
    fold(panel);
  });
}
addEventListener('resize', foldAll);
