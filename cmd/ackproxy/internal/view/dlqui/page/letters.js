// The list of dead letters: those of a cause, of a state, or of a search.
import { h, number, plural } from './shared/dom.js';
import { STATES, href } from './address.js';
import { ask } from './api.js';
import { drawLetterTable } from './letter-table.js';
import {
  PRIMARY, STATE_MEANINGS, STATE_NAMES, button, causeSubtitle, causeTitle, countIn, countNotClosed, emptyPanel, heading, isInUse, notice, progressBar,
} from './parts.js';
import { reveal } from './text.js';

/** @import { Address } from './address.js' */
/** @import { ActionKind, Answer, Context, LettersResult, Query } from './types.js' */

/**
 * @typedef {object} Visit What the user has done in a list. It outlasts paging, and a look at one letter.
 * @property {string} list the address of its first page
 * @property {string} href the address of the page that was shown last
 * @property {Set<string>} ticked
 * @property {number} [seen] of the result that was shown last
 */

/** @type {Visit | undefined} */
let lastVisit;

/**
 * Returns the address of the list that the user has seen last.
 * @returns {string | undefined}
 */
export function lastListHref() {
  return lastVisit?.href;
}

export class LettersScreen {
  #address;
  #visit;
  /** @type {string | undefined} It is undefined until the first result has shown which states a cause has. */
  #state;
  #wantsNewest = false;
  /** @type {LettersResult | undefined} */
  #shown;

  /** @param {Address} address */
  constructor(address) {
    this.#address = { ...address, action: '' };
    this.#state = address.state ?? (address.search ? 'all' : undefined);

    const list = href({ ...this.#address, page: 1 });
    if (lastVisit?.list !== list) lastVisit = { list, href: list, ticked: new Set() };
    lastVisit.href = href(this.#address);
    this.#visit = lastVisit;
  }

  /** @returns {Promise<Answer<LettersResult>>} */
  async load() {
    const seen = this.#holdsStill() && !this.#wantsNewest ? this.#visit.seen : undefined;
    const page = (this.#address.page ?? 1) - 1;
    /** @type {Answer<LettersResult>} */
    const answer = await ask('letters', { ...this.#query(seen), page });
    if (answer.barrier) this.#wantsNewest = true; // a restarted server counts anew
    if (!answer.result) return answer;

    const { records } = answer.result;
    if (!this.#state) {
      this.#state = STATES.find(state => countIn(records, state) > 0) ?? 'open';
      if (this.#state !== 'open') return this.load();
    }
    const isHeldSinceRequest = seen === undefined && this.#visit.seen !== undefined && this.#holdsStill() && !this.#wantsNewest;
    return isHeldSinceRequest ? this.load() : answer;
  }

  /**
   * Tells whether new dead letters must wait, because they would move rows that the user works with.
   * @returns {boolean}
   */
  #holdsStill() {
    return (this.#address.page ?? 1) > 1 || this.#visit.ticked.size > 0 || isInUse('#letters table');
  }

  /**
   * @param {number | undefined} seen
   * @returns {Query}
   */
  #query(seen) {
    const { cause = '', search = '' } = this.#address;
    const state = this.#state ?? 'open';
    return { cause, search, state: state === 'all' ? '' : state, seen };
  }

  /**
   * @param {LettersResult} result
   * @returns {boolean}
   */
  isBusy(result) {
    return Boolean(result.search?.running);
  }

  /**
   * @param {LettersResult} result
   * @returns {string}
   */
  title(result) {
    if (this.#address.search) return `Search for “${reveal(this.#address.search)}”`;
    if (result.cause) return causeTitle(result.cause);
    return this.#address.cause ? 'This cause has no dead letters' : 'Dead letters of all causes';
  }

  /**
   * @param {LettersResult} result
   * @param {Context} context
   * @returns {HTMLElement}
   */
  draw(result, context) {
    if (result !== this.#shown) {
      this.#shown = result;
      this.#visit.seen = result.seen;
      this.#wantsNewest = false;
    }

    const { cause, search } = result;
    const list = result.letters.length === 0 ? this.#drawEmpty(result, context) : h('div.panel', { id: 'letters' },
      this.#drawToolbar(result, context),
      drawLetterTable(result, this.#visit.ticked, context),
      this.#drawPager(result));
    return h('div.letters-screen',
      h('nav.crumbs', { ariaLabel: 'Back' }, h('a', { href: '#' }, '← All causes')),
      h('div.title', h('div',
        heading(this.title(result)),
        cause && h('p.quiet', causeSubtitle(cause)))),
      (search?.unchecked ?? []).map(text => notice('warning', text)),
      h('div.above-list', this.#drawTabs(result), this.#drawNews(result, context)),
      list);
  }

  /**
   * @param {LettersResult} result
   * @returns {HTMLElement}
   */
  #drawTabs(result) {
    const tabs = STATES.map(state => h('a',
      { key: state, href: href({ ...this.#address, state, page: 1 }), ariaCurrent: state === this.#state ? 'page' : null },
      STATE_NAMES[state], ' ', h('small', number(countIn(result.records, state)))));
    return h('nav.tabs', { ariaLabel: 'States' }, tabs);
  }

  /**
   * @param {LettersResult} result
   * @param {Context} context
   * @returns {HTMLElement}
   */
  #drawNews(result, context) {
    const running = result.search?.running;
    const showNewest = () => {
      this.#wantsNewest = true;
      if (result.page === 0) {
        context.refresh();
        return;
      }
      this.#visit.seen = undefined;
      location.hash = this.#visit.list;
    };
    return h('div.news', { role: 'status' },
      running && h('span.searching', 'Searching', progressBar(running, 'Search')),
      result.newer > 0 && button(`Show ${number(result.newer)} new`, showNewest, { key: 'newer', id: 'newer' }));
  }

  /**
   * @param {LettersResult} result
   * @param {Context} context
   * @returns {HTMLElement}
   */
  #drawEmpty(result, { status, isCurrent }) {
    if (result.search?.running) return emptyPanel('Searching…', 'Hits appear here as they are found.');
    if (!isCurrent) return emptyPanel('This list is not up to date');
    if (result.records.failed > 0) return emptyPanel(`No ${this.#state} dead letters here`, 'The other tabs have some.');

    const isPartial = Boolean(result.search?.unchecked?.length || status.unlisted?.length);
    const remark = isPartial && 'This page could not look everywhere: see above.';
    if (!result.search) return emptyPanel('No dead letters here', remark);
    return emptyPanel('Nothing found', remark, 'The search looks at keys, values, headers and reasons. Try a shorter text, such as only the number.');
  }

  /**
   * @param {LettersResult} result
   * @param {Context} context
   * @returns {HTMLElement}
   */
  #drawToolbar(result, context) {
    const { ticked } = this.#visit;
    if (ticked.size === 0 || !context.canAct) {
      return h('div.toolbar',
        h('p.quiet', STATE_MEANINGS[this.#state ?? ''] ?? plural(result.total, 'dead letter')),
        context.canAct && !result.search?.running && this.#drawActionsForAll(result, context));
    }

    const untick = () => {
      ticked.clear();
      context.redraw();
    };
    const subject = plural(ticked.size, 'selected dead letter');
    /** @type {(kind: ActionKind) => () => void} */
    const choose = kind => () => context.choose({ request: { kind, ids: [...ticked] }, subject, onStarted: untick });
    return h('div.toolbar',
      h('p', h('b', `${number(ticked.size)} selected`), ' ', button('Clear', untick, { className: 'plain' })),
      h('div.buttons', button('Replay selected', choose('replay'), PRIMARY), button('Discard selected', choose('discard'))));
  }

  /**
   * @param {LettersResult} result
   * @param {Context} context
   * @returns {HTMLElement}
   */
  #drawActionsForAll(result, context) {
    const hasOpen = result.records.open > 0 && (this.#state === 'open' || this.#state === 'all');
    const hasNotClosed = countNotClosed(result.records) > 0 && this.#state !== 'closed';
    const query = this.#query(result.seen);
    /** @type {(kind: ActionKind) => () => void} */
    const choose = kind => () => context.choose({ request: { kind, query }, subject: this.title(result) });
    return h('div.buttons', hasOpen && button('Replay all', choose('replay')), hasNotClosed && button('Discard all', choose('discard')));
  }

  /**
   * @param {LettersResult} result
   * @returns {HTMLElement | null}
   */
  #drawPager(result) {
    if (result.total <= result.page_size) return null;

    const page = result.page + 1;
    const lastPage = Math.ceil(result.total / result.page_size);
    const before = result.page * result.page_size;
    /** @type {(label: string, to: number) => HTMLElement} */
    const link = (label, to) => {
      if (to < 1 || to > lastPage || to === page) return h('span.button.is-off', { ariaDisabled: 'true' }, label);
      return h('a.button', { key: label, href: href({ ...this.#address, page: to }) }, label);
    };
    return h('nav.pager', { ariaLabel: 'Pages' },
      h('p.quiet', `${number(before + 1)}–${number(before + result.letters.length)} of ${number(result.total)}`),
      h('div.buttons', link('Newest', 1), link('Newer', page - 1), link('Older', page + 1), link('Oldest', lastPage)));
  }
}
