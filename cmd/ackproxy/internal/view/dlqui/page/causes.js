// The first screen: one row for each group, topic and kind of reason.
import { h, number, plural } from './shared/dom.js';
import { href } from './address.js';
import { ask } from './api.js';
import { arrivalsChart } from './arrivals.js';
import { STATE_MEANINGS, STATE_NAMES, button, causeSubtitle, causeTitle, countIn, countNotClosed, emptyPanel, heading, isInUse } from './parts.js';
import { age, span } from './text.js';

/** @import { ActionKind, Answer, Cause, CausesResult, Context } from './types.js' */

const COUNTED_STATES = ['open', 'unconfirmed', 'scheduled'];

export class CausesScreen {
  /** @type {string[]} The ids of the causes in the main table, as it was last drawn. */
  #order = [];

  /** @returns {Promise<Answer<CausesResult>>} */
  load() {
    return ask('causes', {});
  }

  /** @returns {string} */
  title() {
    return 'Causes';
  }

  /**
   * @param {CausesResult} result
   * @param {Context} context
   * @returns {HTMLElement}
   */
  draw(result, context) {
    const listed = this.#chooseListed(result.causes);
    const closed = result.causes.filter(cause => !listed.includes(cause));
    const needsDecision = result.records.open + result.records.unconfirmed > 0;
    return h('div.causes-screen',
      h('div.title',
        h('div', heading('Failed jobs, by cause'), h('p.quiet', 'A dead letter is a job that has failed. Replay it to run it again, or discard it.')),
        result.records.failed > 0 && drawTotals(result)),
      !needsDecision && drawNothingOpen(result, context),
      listed.length > 0 && h('div.panel', { id: 'causes' }, drawTable(listed, COUNTED_STATES, result, context)),
      closed.length > 0 && h('details.closed-causes',
        h('summary', `${plural(closed.length, 'cause')} with only closed dead letters`),
        h('div.panel', drawTable(closed, ['closed'], result, context))));
  }

  /**
   * Returns the causes of the main table. While the user points at it, its rows stay, and new ones go to its end.
   * @param {Cause[]} causes
   * @returns {Cause[]}
   */
  #chooseListed(causes) {
    const byID = new Map(causes.map(cause => [cause.id, cause]));
    const kept = isInUse('#causes') ? this.#order : [];
    const notClosed = causes.filter(cause => countNotClosed(cause.records) > 0);
    this.#order = [...new Set([...kept, ...notClosed.map(cause => cause.id)])];
    return this.#order.flatMap(id => byID.get(id) ?? []);
  }
}

/**
 * @param {CausesResult} result
 * @returns {HTMLElement}
 */
function drawTotals({ records }) {
  const totals = [...COUNTED_STATES, 'closed'].map(state => h('li',
    h('a', { href: href({ state }), title: STATE_MEANINGS[state] },
      h('b', number(countIn(records, state))), ' ', h('small', STATE_NAMES[state]))));
  return h('ul.totals', totals);
}

/**
 * Gives an all-clear only if the page has seen everything.
 * @param {CausesResult} result
 * @param {Context} context
 * @returns {HTMLElement}
 */
function drawNothingOpen(result, { status, isCurrent }) {
  if (!isCurrent) return emptyPanel('It is not known whether jobs have failed', 'This page is not up to date.');
  if (status.unlisted?.length) return emptyPanel('There may be failed jobs that this page cannot see', 'The topics that it can read have no open dead letter.');
  if (result.topics.length === 0) {
    return emptyPanel('No dead-letter topic was found',
      'Either no job has failed yet, or this page is not allowed to see the topics. If you expected some, ask your administrator.');
  }

  const scheduled = countIn(result.records, 'scheduled');
  const panel = emptyPanel('Nothing needs your attention', 'No dead letter is open or unconfirmed.',
    scheduled > 0 && `${plural(scheduled, 'job')} will be tried again without you.`);
  panel.classList.add('all-clear');
  return panel;
}

/**
 * @param {Cause[]} causes
 * @param {string[]} states those that get a column
 * @param {CausesResult} result
 * @param {Context} context
 * @returns {HTMLElement}
 */
function drawTable(causes, states, result, context) {
  const period = span(causes[0].arrivals.length * result.step_seconds * 1000);
  const isClosedTable = states.includes('closed');
  const hasActions = context.canAct && !isClosedTable;
  const head = h('tr',
    h('th.what', 'Cause'),
    states.map(state => h('th.count', { title: STATE_MEANINGS[state] }, STATE_NAMES[state])),
    !isClosedTable && h('th.age', 'Oldest'),
    h('th.chart', `Last ${period}`),
    hasActions && h('th.actions', h('span.unseen', 'Actions')));

  const rows = causes.map(cause => h('tr', { key: cause.id },
    h('td.what',
      h('a.row-link', { href: href({ cause: cause.id }), title: causeTitle(cause) }, causeTitle(cause)),
      h('small', causeSubtitle(cause))),
    states.map(state => drawCount(cause, state)),
    !isClosedTable && h('td.age', age(cause.oldest, context.status.now)),
    h('td.chart', arrivalsChart(cause.arrivals, period)),
    hasActions && h('td.actions', drawActions(cause, result.seen, context))));
  return h('table.causes', h('thead', head), h('tbody', rows));
}

/**
 * @param {Cause} cause
 * @param {string} state
 * @returns {HTMLElement}
 */
function drawCount(cause, state) {
  const count = countIn(cause.records, state);
  if (count === 0) return h('td.count.is-zero', '0');
  return h(`td.count.is-${state}`, h('a', { href: href({ cause: cause.id, state }) }, number(count), h('span.unit', ` ${state}`)));
}

/**
 * @param {Cause} cause
 * @param {number} seen
 * @param {Context} context
 * @returns {HTMLElement}
 */
function drawActions(cause, seen, context) {
  const notClosed = countNotClosed(cause.records);
  // With all states, the dialog says what becomes of the unconfirmed and the scheduled ones.
  const state = notClosed === cause.records.open ? 'open' : '';
  const query = { cause: cause.id, state, search: '', seen };
  const subject = causeTitle(cause);
  /** @type {(label: string, kind: ActionKind) => HTMLElement} */
  const offer = (label, kind) => button(label, () => context.choose({ request: { kind, query }, subject }), { ariaLabel: `${label}: ${subject}` });
  return h('div.buttons', cause.records.open > 0 && offer('Replay', 'replay'), notClosed > 0 && offer('Discard', 'discard'));
}
