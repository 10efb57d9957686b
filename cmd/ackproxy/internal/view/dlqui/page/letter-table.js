// The rows of a list of dead letters, with their checkboxes.
import { h } from './shared/dom.js';
import { href } from './address.js';
import { isClosed, origin, stateBadge } from './parts.js';
import { age, reveal } from './text.js';

/** @import { Context, LetterRow, LettersResult } from './types.js' */

/**
 * @param {LettersResult} result
 * @param {Set<string>} ticked the ids of the selected dead letters, which the checkboxes change
 * @param {Context} context
 * @returns {HTMLElement}
 */
export function drawLetterTable(result, ticked, context) {
  const tickable = result.letters.filter(letter => !isClosed(letter));
  const hasBoxes = context.canAct && tickable.length > 0;
  const head = h('tr',
    hasBoxes && h('th.tick', drawCheckbox('Select all on this page', tickable, ticked, context)),
    h('th.what', 'Key'), h('th.reason', 'Reason'), h('th.value', 'Value'), h('th.age', 'Failed'), h('th.standing', 'State'));

  const rows = result.letters.map(letter => {
    const name = nameOf(letter);
    const reason = reveal(letter.preview?.message || letter.reason);
    return h('tr', { key: letter.id },
      hasBoxes && h('td.tick', !isClosed(letter) && drawCheckbox(`Select ${name}`, [letter], ticked, context)),
      h('td.what', h('a.row-link', { href: href({ letter: letter.id }), title: name }, name), !result.cause && h('small', origin(letter))),
      h('td.reason', h('span', { title: reason }, reason)),
      h('td.value', drawValue(letter)),
      h('td.age', age(letter.time, context.status.now)),
      h('td.standing', stateBadge(letter)));
  });
  return h(hasBoxes ? 'table.letters.has-boxes' : 'table.letters', h('thead', head), h('tbody', rows));
}

/**
 * @param {LetterRow} letter
 * @returns {string}
 */
function nameOf({ id, preview, has_payload: hasPayload }) {
  if (!preview || !hasPayload) return id;
  return reveal(preview.key) || '(no key)';
}

/**
 * @param {LetterRow} letter
 * @returns {HTMLElement}
 */
function drawValue({ preview, has_payload: hasPayload }) {
  if (!hasPayload) return h('span.quiet', 'Not kept');
  return preview ? h('code', reveal(preview.value)) : h('span.quiet', 'Not read yet');
}

/**
 * @param {string} label
 * @param {LetterRow[]} letters those that the box stands for
 * @param {Set<string>} ticked
 * @param {Context} context
 * @returns {HTMLElement}
 */
function drawCheckbox(label, letters, ticked, context) {
  const checked = letters.every(letter => ticked.has(letter.id));
  const indeterminate = !checked && letters.some(letter => ticked.has(letter.id));
  const onchange = () => {
    for (const { id } of letters) {
      if (checked) ticked.delete(id);
      else ticked.add(id);
    }
    context.redraw();
  };
  return h('label', h('input', { type: 'checkbox', checked, indeterminate, onchange }), h('span.unseen', label));
}
