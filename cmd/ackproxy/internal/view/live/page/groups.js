// The list of groups, the most urgent first.
import { $, clock, fill, number, plural, repeat } from './dom.js';
import { countText, needsDecision } from './letters.js';
import { short } from './names.js';

/**
 * @typedef {object} Trouble
 * @property {string} group
 * @property {string} state
 * @property {string} kind
 * @property {string} [cause_code]
 * @property {string} text
 * @property {string[]} [also]
 * @property {string[]} [also_steady]
 * @property {string} [since]
 * @property {number} records
 * @property {{ kind: string, ongoing: boolean }} [underlying]
 * @property {{ accepted: number[], failed: number[] }} timeline
 */
/** @typedef {{ group: string, state: string, limit?: string, solved?: boolean, lost?: boolean, paused?: boolean, lag?: number, backlog?: string,
 *   open_dead_letters?: import('./letters.js').OpenLetters }} Row */
/** @typedef {{ staleSince: number, hasNoLog: boolean }} Source `staleSince` is 0 while the states are current. */
/** @typedef {{ total: number, matching: number, rows: Row[] }} Directory */

/** The room for a name, in em. It may take two lines. */
const NAME_WIDTH = 18;

/**
 * Draws bars of accepted work, with the failed work on top.
 * @param {HTMLElement} node
 * @param {Trouble['timeline']} timeline
 * @returns {void}
 */
function drawTimeline(node, { accepted, failed }) {
  const top = Math.max(1, ...accepted.map((n, i) => n + failed[i]));
  const height = (/** @type {number} */ n) => Math.ceil(n / top * 14);
  node.querySelector('.accepted')?.setAttribute('d', accepted.map((n, i) => `M${6 * i},16v-${height(n)}h5V16Z`).join(''));
  node.querySelector('.failed')?.setAttribute('d', failed.map((n, i) => `M${6 * i},${16 - height(accepted[i])}v-${height(n)}h5v${height(n)}Z`).join(''));
}

/** @type {Record<string, string>} */
const TROUBLES = {
  blocked: 'blocked partition', lost: 'lost records', outlier: 'outlier member', lock_too_short: 'lock too short',
  repeated: 'possible duplicates', log_incomplete: 'gap in the audit log', unseen: 'records not in the log',
  failing: 'processing failures', slow: 'slow processing', behind: 'backlog not draining', poison: 'possible poison record',
  broker: 'broker problem', limited: 'limited deliveries',
};
/** @type {Record<string, string>} */
const STATES = { ok: 'healthy', not_checked: 'not fully checked', ended: 'ended: ', steady: 'at the usual rate: ', unknown: 'possibly ongoing: ' };

/** @type {Record<string, string>} */
const BROKER_TROUBLES = {
  unreachable: 'brokers unreachable', throttled: 'throttled by a broker quota', no_leader: 'no partition leader',
  dead_letter_topic: 'dead letters not written',
};

/** @type {(kind: string) => string} */
const wordsFor = kind => TROUBLES[kind] ?? kind.replaceAll('_', ' ');

/** @type {(finding: { kind: string, cause_code?: string }) => string} */
const describe = ({ kind, cause_code = '' }) => (kind === 'broker' && BROKER_TROUBLES[cause_code]) || (cause_code === 'no_members' && 'records waiting, no members') || wordsFor(kind);

/**
 * Returns the trouble of a group in a few words, and its kind. Beside a limit, that is the trouble behind it.
 * @param {Row} row
 * @param {Trouble | undefined} trouble
 * @returns {[string, string?]}
 */
function stateOf({ state, limit, solved, open_dead_letters: open }, trouble) {
  if (!trouble && needsDecision(open)) return [''];
  if (!trouble && !limit && state === 'ok' && open && !open.complete) return ['no findings'];   // dead letters may be open
  if (!trouble) return [limit ? '' : STATES[state] ?? ''];
  if (!limit || trouble.kind !== 'limited') return [(STATES[state] ?? '') + describe(trouble), trouble.kind];
  const { underlying, also } = trouble;
  const ongoing = underlying?.ongoing ? underlying.kind : also?.find(other => other !== 'limited');
  if (ongoing && !solved) return [underlying?.ongoing ? describe(underlying) : wordsFor(ongoing), ongoing];
  return underlying ? [STATES.ended + describe(underlying), underlying.kind] : [''];
}

/**
 * Returns the words of stateOf, as far as the source of the page can vouch for them.
 * @param {Row} row
 * @param {Trouble | undefined} trouble
 * @param {Source} source
 * @returns {[string, string?]}
 */
function currentStateOf(row, trouble, { staleSince, hasNoLog }) {
  if (!trouble && staleSince) return [`unknown since ${clock(staleSince)}`];
  if (!trouble && hasNoLog) return [row.backlog === 'ok' ? 'keeping up' : ''];
  if (row.state === 'steady' && trouble?.cause_code === 'no_members') return ['no members, and the lag is not growing', trouble.kind];
  return stateOf(row, trouble);
}

/**
 * Shows a group in the list.
 * @param {HTMLElement} node
 * @param {Row} row
 * @param {Trouble | undefined} trouble
 * @param {Source} source
 * @returns {void}
 */
function showGroup(node, row, trouble, source) {
  const { group, state, limit = '' } = row, [words, kind] = currentStateOf(row, trouble, source);
  const lag = row.lag === undefined ? 'lag not known' : `lag ${number(row.lag)}`;
  fill(node, { lag: source.hasNoLog ? lag : '' });
  const open = row.open_dead_letters;
  fill(node, {
    letters: needsDecision(open) ? countText(open, 'open dead letter') : '',
    scheduled: open?.scheduled ? plural(open.scheduled, 'scheduled retry', 'scheduled retries') : '',
  });
  const loss = row.lost ? TROUBLES.lost : '';
  const saysLoss = row.lost && kind === 'lost';
  fill(node, { name: short(group, NAME_WIDTH), pause: row.paused ? limit : '', loss, limit: row.paused ? '' : limit, state: saysLoss ? '' : words });
  node.className = trouble ? state : 'calm';
  if (row.solved) node.className = 'ended';
  node.title = group;
  if (!trouble) return;
  const since = trouble.since ? `, since ${clock(Date.parse(trouble.since))}` : '';
  const records = trouble.records ? `, ${plural(trouble.records, 'record')}` : '';
  const all = [trouble.kind, ...trouble.also ?? [], ...trouble.also_steady ?? []].map(wordsFor).join('; ');
  node.title = `${group}: ${trouble.text}\n${all}${records}${since}`;
  drawTimeline(node, trouble.timeline);
}

/**
 * Returns the rows in the order in which the list has them now, and new ones last.
 * @param {Row[]} rows
 * @param {HTMLElement} list
 * @returns {Row[]}
 */
function inShownOrder(rows, list) {
  const items = /** @type {(Element & { item: Row })[]} */ ([...list.children]);
  const places = new Map(items.map((node, i) => [node.item.group, i]));
  return rows.toSorted((a, b) => (places.get(a.group) ?? places.size) - (places.get(b.group) ?? places.size));
}

/**
 * Shows the list. No row moves while the user points at it or goes through it with the keyboard.
 * @param {Directory} directory
 * @param {Trouble[]} troubled
 * @param {string} selected
 * @param {Source} source
 * @returns {void}
 */
export function showGroups({ total, matching, rows }, troubled, selected, source = { staleSince: 0, hasNoLog: false }) {
  const list = /** @type {HTMLElement} */ ($('groups'));
  const troubles = new Map(troubled.map(one => [one.group, one]));
  const ordered = list.matches(':hover, :has(:focus-visible)') ? inShownOrder(rows, list) : rows;
  repeat(list, 't-group', ordered, (/** @type {HTMLElement} */ node, /** @type {Row} */ row) => {
    showGroup(node, row, troubles.get(row.group), source);
    node.querySelector('button')?.setAttribute('aria-current', String(row.group === selected));
  });
  fill($('groups-title'), { total: troubled.length ? `${number(troubled.length)} of ${number(total)} with findings` : number(total) });
  const remarks = [];
  if (matching < total) remarks.push(`The search finds ${number(matching)} of ${number(total)}.`);
  if (rows.length < matching) remarks.push(`Search to see ${number(matching - rows.length)} more.`);
  fill($('groups-remark'), { text: remarks.join(' ') });
}
