// The screen of one dead letter.
import { h, number, plural } from './shared/dom.js';
import { ask } from './api.js';
import { drawEditor, isEditing, startEditing } from './editor.js';
import { drawHistory } from './letter-history.js';
import { lastListHref } from './letters.js';
import { PRIMARY, button, heading, isClosed, notice, stateBadge } from './parts.js';
import { foreign, moment, reveal, revealInLines, sentence } from './text.js';

/** @import { ActionKind, Answer, Context, LetterResult, ShownData } from './types.js' */

/** @type {Record<string, string>} */
const FORMAT_NAMES = { text: 'Text', json: 'JSON', avro: 'Avro', protobuf: 'Protobuf', json_schema: 'JSON Schema', binary: 'Bytes in hex' };
const MAX_TITLE_CHARACTERS = 80;

export class LetterScreen {
  #id;

  /** @param {string} id */
  constructor(id) {
    this.#id = id;
  }

  /** @returns {Promise<Answer<LetterResult>>} */
  load() {
    return ask('letter', { id: this.#id });
  }

  /**
   * @param {LetterResult} letter
   * @returns {boolean}
   */
  isBusy(letter) {
    return letter.copies.some(copy => copy.state === 'checking');
  }

  /**
   * @param {LetterResult} letter
   * @returns {string}
   */
  title({ id, key }) {
    if (key.error || key.text.trim() === '') return `Dead letter ${id}`;

    const oneLine = key.format === 'text' ? key.text : key.text.replace(/\n */g, ' ');
    const characters = [...reveal(oneLine)];
    return characters.slice(0, MAX_TITLE_CHARACTERS).join('') + (characters.length > MAX_TITLE_CHARACTERS ? '…' : '');
  }

  /**
   * @param {LetterResult} letter
   * @param {Context} context
   * @returns {HTMLElement}
   */
  draw(letter, context) {
    const title = this.title(letter);
    const list = lastListHref();
    return h('div.letter-screen', { key: letter.id },
      h('nav.crumbs', { ariaLabel: 'Back' }, h('a', { href: '#' }, '← All causes'), list && h('a', { href: list }, '← Back to the list')),
      h('div.title',
        h('div', heading(title), h('p.meaning', stateBadge(letter), ' ', sentence(letter.state_text))),
        context.canAct && !isClosed(letter) && !isEditing(letter.id) && drawActions(letter, title, context)),
      h('div.columns',
        h('div.column', drawReason(letter), drawPayload(letter, title, context)),
        h('div.column', drawHistory(letter), drawFacts(letter))));
  }
}

/**
 * @param {LetterResult} letter
 * @param {string} subject
 * @param {Context} context
 * @returns {HTMLElement}
 */
function drawActions(letter, subject, context) {
  /** @type {(kind: ActionKind) => () => void} */
  const choose = kind => () => context.choose({ request: { kind, ids: [letter.id] }, subject });
  return h('div.buttons',
    button('Replay', choose('replay'), PRIMARY),
    context.status.can_edit && !letter.not_editable && button('Edit and replay', () => startEditing(letter, context)),
    button('Discard', choose('discard')));
}

/**
 * @param {LetterResult} letter
 * @returns {HTMLElement}
 */
function drawReason({ reason, message }) {
  const text = message || reason || 'The dead letter gives no reason.';
  return h('section.panel', { key: 'reason', id: 'reason' },
    h('h2', 'Why it failed'),
    h('pre.message', { tabIndex: 0 }, revealInLines(text)),
    !text.startsWith(reason) && h('p.quiet', foreign(reason)));
}

/**
 * @param {LetterResult} letter
 * @param {string} subject
 * @param {Context} context
 * @returns {HTMLElement[]}
 */
function drawPayload(letter, subject, context) {
  if (!letter.has_payload) {
    return [h('section.panel', { key: 'value', id: 'value' }, h('h2', 'Value'), h('p.quiet', 'The dead letter has no copy of the job’s key and value.'))];
  }

  const whyNoEdit = context.status.can_edit && !isClosed(letter) && letter.not_editable;
  const { corrected } = letter;
  return [
    ...corrected ? [h('section.panel', { key: 'corrected', id: 'corrected' }, drawDataHeading('Corrected value', corrected), drawData(corrected))] : [],
    h('section.panel', { key: 'value', id: 'value' },
      drawDataHeading(letter.events.some(event => event.edited) ? 'Original value' : 'Value', letter.value),
      isEditing(letter.id) ? drawEditor(letter, subject, context) : drawData(letter.value),
      whyNoEdit && h('p.quiet', `It cannot be edited. ${whyNoEdit}`)),
    h('section.panel', { key: 'key', id: 'key' }, drawDataHeading('Key', letter.key), drawData(letter.key)),
    h('section.panel', { key: 'headers', id: 'headers' }, h('h2', 'Headers'), drawHeaders(letter)),
  ];
}

/**
 * @param {string} name
 * @param {ShownData} data
 * @returns {HTMLElement}
 */
function drawDataHeading(name, data) {
  const facts = [FORMAT_NAMES[data.format], data.schema_id && `schema ${data.schema_id}`, plural(data.bytes, 'byte')];
  return h('h2', name, ' ', data.format !== 'null' && h('small', facts.filter(Boolean).join(' · ')));
}

/**
 * @param {ShownData} data
 * @returns {HTMLElement}
 */
function drawData(data) {
  if (data.format === 'null') return h('p.quiet', 'None');
  if (data.bytes === 0) return h('p.quiet', 'Empty');
  return h('div.shown',
    data.error && notice('warning', `It cannot be decoded: ${data.error}`),
    h('pre.data', { tabIndex: 0 }, revealInLines(data.text)),
    data.cut && notice('warning', 'It is too large, so only its start is shown.'));
}

/**
 * @param {LetterResult} letter
 * @returns {HTMLElement}
 */
function drawHeaders({ headers }) {
  if (headers.length === 0) return h('p.quiet', 'None');
  return h('dl.pairs', headers.flatMap(({ name, value }) => {
    const remarks = [value.format === 'null' && 'no value', value.error && 'in hex', value.cut && 'cut'].filter(Boolean);
    return [h('dt', foreign(name)), h('dd', h('code', revealInLines(value.text)), remarks.length > 0 && h('small', ` (${remarks.join(', ')})`))];
  }));
}

/**
 * @param {LetterResult} letter
 * @returns {HTMLElement}
 */
function drawFacts(letter) {
  const facts = [
    ['Topic', letter.topic],
    ['Group', letter.group],
    ['Worker', letter.client_id || letter.member || 'Not known'],
    ['Attempts', letter.attempts > 0 ? number(letter.attempts) : 'Not known'],
    ['Retry rounds', letter.rounds > 0 ? number(letter.rounds) : 'None'],
    ['Earlier replays', letter.hops > 1 ? number(letter.hops - 1) : ''],
    ['Why no retry', letter.no_retry ?? ''],
    ['Next try', letter.due ? moment(letter.due) : ''],
    ['Worker’s id', letter.client_id ? letter.member : ''],
    ['Worker’s login', letter.principal],
    ['Job', letter.source],
    ['Dead letter', letter.id],
  ];
  const known = facts.filter(([, value]) => value);
  return h('section.panel', { key: 'facts', id: 'facts' },
    h('h2', 'Details'),
    h('dl.pairs', known.flatMap(([name, value]) => [h('dt', name), h('dd', foreign(value))])));
}
