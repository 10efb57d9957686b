// The head of the selected group: its name, its lag, its dead letters and the three checks.
import { $, clock, fill, lasting, number, plural } from './dom.js';
import { countText, needsDecision, onlyAwaitsGroup, readingAdvice } from './letters.js';
import { short } from './names.js';

/**
 * @typedef {object} Summary
 * @property {string} group
 * @property {Record<string, string> | null} checks
 * @property {Record<string, string> | null} reasons
 * @property {Record<string, string>} [labels] the check results in words
 * @property {Record<string, string[]>} [ongoing] the kinds of findings that go on
 * @property {number} [lag] of the topics for which it is known
 * @property {number} [topics_without_lag]
 * @property {number} [partitions_without_lag]
 * @property {number} [lag_at] when the brokers told it
 * @property {number} [oldest_waiting_ms]
 * @property {number} [dead_letters]
 * @property {import('./letters.js').OpenLetters} [open_dead_letters]
 * @property {string} [pause] a pause that no member has met
 * @property {boolean} [unknown] the page has no group of this name
 * @property {number} [since] from when they are counted
 * @property {boolean} [incomplete] the page lacks lines
 * @property {number} [last_delivery]
 * @property {boolean} [begins_late] the log has lines from before since
 * @property {number} [staleSince] the time of the last message, if the server is not being heard
 * @property {boolean} [hasNoLog] the page has only what the brokers know
 */

const QUESTIONS = ['accounted', 'succeeds', 'keeps_up'];

/**
 * Returns the words for the result of a check, and its class. Only a problem that needs an action is red.
 * @param {Summary} summary
 * @param {string} question
 * @returns {[string, string]}
 */
function resultOf({ checks, labels = {}, ongoing = {}, begins_late, since = 0, staleSince }, question) {
  const result = checks?.[question] ?? 'not_checked', label = labels[question] ?? 'Not checked', kinds = ongoing[question] ?? [];
  if (staleSince) return result === 'finding' ? [`${label} at ${clock(staleSince)}`, result] : [`Unknown since ${clock(staleSince)}`, 'not_checked'];
  if (result === 'ok' && question === 'accounted' && begins_late) return [`${label} since ${clock(since)}`, result];
  const isMild = result === 'finding' && question !== 'accounted' && kinds.every(kind => ['repeated', 'limited'].includes(kind));
  return [label, isMild ? '' : result];
}

/** Without the lag, a group that has had no delivery for so long may be idle or stuck. */
const LONG_WITHOUT_DELIVERY_MS = 30_000;

/**
 * Returns the title for a group without findings. It says that nothing stands out only if all questions have an answer.
 * @param {Summary} summary
 * @param {number} now
 * @returns {string}
 */
export function titleWithoutNotes({ checks, lag, last_delivery, begins_late, ongoing = {}, since = 0, staleSince, hasNoLog, unknown, pause, open_dead_letters }, now) {
  if (staleSince) return `No findings until ${clock(staleSince)}, and nothing is known since`;
  if (unknown) return 'This page does not know the group';
  if (pause) return `The group is ${pause}`;
  if (onlyAwaitsGroup(open_dead_letters)) return 'No recent findings, but retries are waiting for the group';
  if (needsDecision(open_dead_letters)) return 'No recent findings, but dead letters need a decision';
  if (hasNoLog) return 'No findings about the backlog';
  if (ongoing.keeps_up?.includes('limited')) {
    const isIncomplete = lag === undefined || QUESTIONS.some(question => checks?.[question] === 'not_checked');
    return `No findings apart from the active rules${isIncomplete ? ', but some checks have no result' : ''}`;
  }
  if (lag === undefined && last_delivery && now - last_delivery > LONG_WITHOUT_DELIVERY_MS) return `No delivery since ${clock(last_delivery)}: the group is idle or stuck`;
  if (!QUESTIONS.every(question => checks?.[question] === 'ok')) return 'No findings, but some checks have no result';
  return begins_late ? `No findings since ${clock(since)}` : 'No findings';
}

/**
 * Returns what the findings do not cover. Beside findings, it has room only for the time.
 * @param {Summary} summary
 * @param {boolean} hasFindings
 * @param {string} [program] how the user starts ackproxy
 * @returns {string}
 */
export function notCovered({ checks, reasons, begins_late, since = 0, hasNoLog, unknown }, hasFindings, program = 'ackproxy') {
  if (unknown) return 'Check its name. A group is also unknown if it has been idle, uses other proxies, or is left out by --group.';
  if (hasNoLog) {
    const reason = !hasFindings && checks?.keeps_up === 'not_checked' ? reasons?.keeps_up ?? '' : '';
    return `${reason} With an audit topic (${program} live --from), this page would also show records, members and failures.`.trim();
  }
  const open = hasFindings ? [] : QUESTIONS.filter(question => checks?.[question] === 'not_checked').map(question => reasons?.[question] ?? '');
  if (begins_late) open.push(`This page has data only since ${clock(since)}. For earlier events, run ${program} report.`);
  return [...new Set(open)].join(' ');
}

/**
 * Returns what the number of the lag does not say.
 * @param {Summary} summary
 * @returns {string}
 */
function lagRemark({ lag, lag_at, topics_without_lag, partitions_without_lag, oldest_waiting_ms }) {
  if (lag === undefined) return '';
  const remarks = [];
  if (lag_at) remarks.push(`at ${clock(lag_at)}`);
  if (partitions_without_lag) remarks.push(`not known for ${plural(partitions_without_lag, 'partition')}`);
  if (topics_without_lag) remarks.push(`not known for ${plural(topics_without_lag, 'topic')}`);
  if (oldest_waiting_ms) remarks.push(`the oldest record has waited at least ${lasting(oldest_waiting_ms)}`);
  return remarks.join('; ');
}

/**
 * Returns the number of dead letters.
 * @param {Summary} summary
 * @returns {string}
 */
function lettersText({ dead_letters, incomplete }) {
  if (dead_letters === undefined) return 'not known';
  return incomplete ? `at least ${number(dead_letters)}` : number(dead_letters);
}

/**
 * Returns what the number of open dead letters does not say.
 * @param {Summary} summary
 * @param {string} program
 * @returns {string}
 */
function openRemark({ open_dead_letters: open }, program) {
  if (open?.never_counted) return `run ${program} report -c FILE`;
  let waiting = open?.oldest_ms ? `the oldest for ${lasting(open.oldest_ms)}` : '';
  if (open?.awaiting_group) waiting = `${number(open.awaiting_group)} overdue until the group takes records`;
  return [waiting, readingAdvice(open, program)].filter(Boolean).join('; ');
}

/**
 * Returns the line below the name of the group.
 * @param {Summary} summary
 * @param {import('./members.js').Groups} members
 * @returns {string}
 */
function membersText({ group, unknown, hasNoLog }, members) {
  if (unknown) return 'unknown group';
  if (hasNoLog) return '';
  const own = members.rows.find(row => row.group === group);
  if (!own) return 'no member has received records recently';
  const removed = own.removed ? ` (${number(own.removed)} of them removed)` : '';
  return `${plural(own.members, 'member')}${removed}, ${plural(own.held, 'record')} in flight`;
}

/**
 * Shows the head.
 * @param {Summary} summary
 * @param {import('./members.js').Groups} members
 * @param {string} [program] how the user starts ackproxy
 * @returns {void}
 */
export function showSummary(summary, members, program = 'ackproxy') {
  const open = summary.open_dead_letters;
  const { fields } = fill($('summary'), {
    name: short(summary.group, 18),
    members: membersText(summary, members),
    lag: summary.lag === undefined ? 'not known' : number(summary.lag),
    lag_remark: lagRemark(summary),
    letters: lettersText(summary),
    letters_remark: summary.since ? `since ${clock(summary.since)}` : '',
    open: countText(open),
    open_remark: openRemark(summary, program),
    scheduled: number(open?.scheduled ?? 0),
    scheduled_remark: open?.next_due_ms ? `the next in ${lasting(open.next_due_ms)}` : 'the next is due',
  });
  $('scheduled-dead-letters')?.toggleAttribute('hidden', !open?.scheduled);
  $('open-dead-letters')?.toggleAttribute('hidden', !open);
  fields.name.title = summary.group;
  for (const question of QUESTIONS) {
    const [words, className] = resultOf(summary, question);
    fill($('summary'), { [question]: words });
    fields[question].className = className;
    fields[question].parentNode.title = summary.reasons?.[question] ?? (summary.hasNoLog ? '' : 'The group has had no delivery in the last 10 minutes.');
  }
}
