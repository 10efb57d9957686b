// The rules of the selected group: its limits, what its proxies have in force, and what has acted on it.
import { $, copy, fill, h, number, repeat } from './dom.js';
import { fillSentences, say } from './prose.js';

/**
 * @typedef {{ name: string, dry_run?: boolean, match?: string, action?: string, note?: string }} Rule
 * @typedef {{ where: string, rules?: Rule[], omitted?: number, others?: number, stale?: boolean }} RuleList
 * @typedef {{ lists?: RuleList[], unknown?: string[], lone_proxy?: boolean }} Rules
 * @typedef {{ kind: string, text: string, until?: number, end_unknown?: boolean, rule?: string, reason?: string, explanation?: string,
 *   limit_id?: number, evidence?: string[], needs?: string, end_command?: string }} Note `until` is set for a limit that is not known to last.
 */

/** The kinds of notes that this panel shows. */
const RULE_NOTES = ['deliveries_limited', 'rule_acted'];

/**
 * Tells whether this panel shows a note. An ended limit is information. So is a deliberate rule, unless it comes with a warning.
 * @param {Note} note
 * @param {Note[]} all
 * @returns {boolean}
 */
export function belongsToRules(note, all) {
  if (note.kind === 'limited' && note.until && !note.end_unknown) return true;
  const deliberate = note.kind === 'limited' && note.reason === 'rule' && !note.explanation && !note.end_unknown;
  return RULE_NOTES.includes(note.kind) || deliberate && all.some(other => other.kind === 'deliveries_limited' && other.limit_id === note.limit_id);
}

/**
 * Shows an active limit. Its details and the command that removes it unfold.
 * @param {HTMLElement} node
 * @param {Note} note
 * @param {string} where how the command finds the rules file
 * @returns {void}
 */
function showLimit(node, { text, evidence = [], needs = '', end_command = '' }, where) {
  const { fields } = fill(node, { command: end_command });
  fillSentences(node, { text, evidence: [...evidence, needs, `To remove the rule${where}:`].join(' ') });
  const details = /** @type {HTMLElement} */ (node.querySelector('details'));
  const button = /** @type {HTMLElement} */ (node.querySelector('button'));
  details.hidden = !end_command;
  button.onclick = () => copy(fields.command, button);
}

/**
 * Completes the sentence before a command that edits the rules file.
 * @param {{program?: string, lacks_file?: boolean}} proxy
 * @returns {string}
 */
export function whereToRun({ program, lacks_file }) {
  if (program?.startsWith('kubectl ')) return '';
  return lacks_file ? ' (add --configmap NAMESPACE/NAME or --rules FILE)' : " (run on the proxy's host)";
}

/**
 * Shows sentences as paragraphs. Unchanged text stays, so that the user can copy it.
 * @param {string} id
 * @param {string[]} texts
 * @returns {void}
 */
function paragraphs(id, texts) {
  const node = /** @type {HTMLElement} */ ($(id));
  while (node.children.length > texts.length) node.lastElementChild?.remove();
  texts.forEach((text, i) => say(node.children[i] ?? node.appendChild(h('p')), text));
}

/**
 * Shows the rules that some proxies have stated.
 * @param {HTMLElement} node
 * @param {RuleList} list
 * @param {boolean} loneProxy
 * @param {Set<string | undefined>} stated the rules that a limit already describes
 * @returns {void}
 */
function showList(node, { where, rules = [], omitted = 0, others = 0, stale = false }, loneProxy, stated) {
  const unstated = rules.filter(rule => !stated.has(rule.name));
  const remarks = [];
  if (omitted) remarks.push(`Rules whose names the proxy did not report: ${number(omitted)}.`);
  if (stale) remarks.push('The rules file is broken or missing, so the previous rules are still active.');
  const none = others ? `No rules for this group on ${where}.` : `No rules on ${where}.`;
  const title = rules.length || omitted ? `Rules on ${where} (each applies only to the groups that it matches):` : none;
  const allStated = rules.length > 0 && !unstated.length && !omitted && !stale;
  fillSentences(node, {
    proxies: loneProxy || allStated ? '' : title,
    remarks: remarks.join(' '),
    others: others ? `Rules for other groups: ${number(others)}.` : '',
  });
  repeat(node.querySelector('ul'), 't-rule', unstated, (/** @type {HTMLElement} */ item, /** @type {Rule} */ rule) => {
    fill(item, {
      name: rule.dry_run ? `${rule.name} (dry run)` : rule.name,
      match: rule.match ? `Match: ${rule.match}` : '',
      action: rule.action ? `Action: ${rule.action}` : '',
      note: rule.note ? `Note: ${rule.note}` : '',
    });
  });
}

/**
 * Shows the panel.
 * @param {Rules} rules
 * @param {Note[]} notes
 * @param {Parameters<typeof whereToRun>[0]} [proxy]
 * @returns {void}
 */
export function showRules({ lists = [], unknown = [], lone_proxy = false }, notes, proxy = {}) {
  const findingOf = (/** @type {Note} */ note) => notes.find(other => other.kind === 'limited' && other.limit_id === note.limit_id) ?? note;
  const shownHere = (/** @type {Note[]} */ some) => some.map(findingOf).filter(note => belongsToRules(note, notes));
  const own = notes.filter(note => RULE_NOTES.includes(note.kind));
  const limits = own.filter(note => note.kind === 'deliveries_limited' && !note.until);
  const past = own.filter(note => !limits.includes(note));
  const isEmpty = (/** @type {RuleList} */ list) => !list.rules?.length && !list.omitted && !list.stale;
  const none = lists.every(isEmpty) && !unknown.length && !limits.length;
  fill($('rules-title'), { title: none ? 'No rules for this group' : 'Active rules' });
  const stated = new Set(limits.filter(note => belongsToRules(findingOf(note), notes)).map(note => note.rule));
  repeat($('limits'), 't-limit', shownHere(limits),
    (/** @type {HTMLElement} */ node, /** @type {Note} */ note) => showLimit(node, note, whereToRun(proxy)));
  paragraphs('rules-unknown', unknown);
  repeat($('rule-lists'), 't-rule-list', none ? [] : lists,
    (/** @type {HTMLElement} */ node, /** @type {RuleList} */ list) => showList(node, list, lone_proxy, stated));
  paragraphs('rules-acted', shownHere(past).map(note => note.text));
}
