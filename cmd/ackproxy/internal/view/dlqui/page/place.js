// Where the user is on a screen: the scroll position and the focus. Back returns to both.

/** @typedef {{top: number, link: string | null}} Place */

/** @type {Map<string, Place>} By the id of an entry in the browser's history. */
const places = new Map();
let currentEntry = '';

// The browser would scroll before the screen has its data.
history.scrollRestoration = 'manual';

/**
 * Notes the place on the screen that the user leaves, and gives the new entry of the history an id.
 * @param {boolean} isAboveLast whether the entry only adds a dialog to the one before
 * @returns {void}
 */
export function enterEntry(isAboveLast) {
  places.set(currentEntry, { top: scrollY, link: document.activeElement?.closest('.row-link')?.getAttribute('href') ?? null });
  if (!history.state) history.replaceState({ id: `${Date.now()} ${places.size}`, isAboveLast }, '');
  currentEntry = history.state.id;
}

/**
 * Leaves the address of a dialog, in such a way that Back does not open the dialog again.
 * @param {string} screenHref
 * @returns {void}
 */
export function leaveDialogEntry(screenHref) {
  if (history.state?.isAboveLast) history.back();
  else location.replace(screenHref);
}

/**
 * Sets the scroll position and the focus of a screen that has just been drawn for the first time.
 * @returns {void}
 */
export function arrive() {
  const place = places.get(currentEntry);
  scrollTo(0, place?.top ?? 0);
  if (document.activeElement?.closest('.tabs')) return;

  const link = place?.link ? document.querySelector(`.row-link[href="${CSS.escape(place.link)}"]`) : null;
  if (link instanceof HTMLElement) link.focus({ preventScroll: true });
  else focusHeading();
}

/** @returns {void} */
export function focusHeading() {
  document.querySelector('h1')?.focus({ preventScroll: true });
}
