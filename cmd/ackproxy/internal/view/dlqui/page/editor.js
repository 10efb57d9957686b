// The correction of a value. It stays text all the way: JSON.parse would round large numbers.
import { $, h } from './shared/dom.js';
import { PRIMARY, button, isClosed, notice } from './parts.js';

/** @import { Context, LetterResult } from './types.js' */

/** @type {Map<string, {text: string, error: string}>} By the id of the dead letter, so that a look at another screen loses nothing. */
const drafts = new Map();

const MIN_ROWS = 6;
const MAX_ROWS = 24;

/**
 * @param {string} id
 * @returns {boolean}
 */
export function isEditing(id) {
  return drafts.has(id);
}

/**
 * @param {LetterResult} letter
 * @param {Context} context
 * @returns {void}
 */
export function startEditing(letter, context) {
  drafts.set(letter.id, { text: letter.value.text, error: '' });
  context.redraw();
  $('editor')?.focus();
}

/**
 * @param {LetterResult} letter
 * @param {string} subject
 * @param {Context} context
 * @returns {HTMLElement | null}
 */
export function drawEditor(letter, subject, context) {
  const draft = drafts.get(letter.id);
  if (!draft) return null;

  /** @param {{target: HTMLTextAreaElement}} event */
  const oninput = ({ target }) => {
    draft.text = target.value;
  };
  /** @param {string} error */
  const onRefused = error => {
    draft.error = error;
    context.redraw();
    $('editor')?.focus();
  };
  const close = () => {
    drafts.delete(letter.id);
    context.redraw();
  };
  const review = () => {
    draft.error = '';
    context.choose({ request: { kind: 'replay', ids: [letter.id], value: draft.text }, subject, onStarted: close, onRefused });
    context.redraw();
  };

  const lines = letter.value.text.split('\n').length;
  const rows = Math.min(Math.max(lines + 1, MIN_ROWS), MAX_ROWS);
  const canSend = context.canAct && context.status.can_edit && !isClosed(letter);
  return h('div.editor',
    h('textarea.data', { id: 'editor', ariaLabel: 'Corrected value', value: draft.text, rows, spellcheck: false, autocapitalize: 'off', oninput }),
    letter.value.format !== 'text' && h('p.quiet', 'The value must stay valid JSON. Change only what is wrong.'),
    h('div.refusal', { role: 'alert' },
      draft.error && notice('bad', draft.error),
      isClosed(letter) && notice('warning', 'This dead letter was closed in the meantime, so your correction cannot be sent.')),
    h('div.buttons', canSend && button('Review the change', review, PRIMARY), button('Cancel', close)));
}
