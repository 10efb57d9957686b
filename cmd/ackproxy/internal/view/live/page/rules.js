// The rules of the selected group: its limits, what its proxies have in force, and what has acted on it.
import { $, fill, h, number, repeat } from './dom.js';

/**
 * @typedef {{ name: string, dry_run?: boolean, text?: string }} Rule
 * @typedef {{ proxies: string, rules?: Rule[], omitted?: number, others?: number, stale?: boolean }} RuleList
 * @typedef {{ lists?: RuleList[], unknown?: string[] }} Rules
 * @typedef {{ kind: string, text: string, until?: number }} Note `until` is set for a limit that is not known to last.
 */

/** The kinds of notes that this panel shows. */
export const RULE_NOTES = ['deliveries_limited', 'rule_acted'];

/**
 * Shows sentences as paragraphs. Unchanged text stays, so that the user can copy it.
 * @param {string} id
 * @param {string[]} texts
 * @returns {void}
 */
function paragraphs(id, texts) {
  const node = /** @type {HTMLElement} */ ($(id));
  if (node.textContent !== texts.join('')) node.replaceChildren(...texts.map(text => h('p', text)));
}

/**
 * Shows the rules that some proxies have stated.
 * @param {HTMLElement} node
 * @param {RuleList} list
 * @returns {void}
 */
function showList(node, { proxies, rules = [], omitted = 0, others = 0, stale = false }) {
  const remarks = [];
  if (omitted) remarks.push(`The status has no room for the names of ${number(omitted)} more.`);
  if (stale) remarks.push('The file is broken or missing, so these are earlier rules.');
  const none = others ? `None for this group on ${proxies}.` : `None on ${proxies}.`;
  fill(node, {
    proxies: rules.length || omitted ? `On ${proxies}, for the groups that they match:` : none,
    remarks: remarks.join(' '),
    others: others ? `Rules for other groups: ${number(others)}.` : '',
  });
  repeat(node.querySelector('ul'), 't-rule', rules, (/** @type {HTMLElement} */ item, /** @type {Rule} */ rule) => {
    fill(item, { name: rule.dry_run ? `${rule.name} (dry run)` : rule.name, text: rule.text ?? '' });
  });
}

/**
 * Shows the panel.
 * @param {Rules} rules
 * @param {Note[]} notes
 * @returns {void}
 */
export function showRules({ lists = [], unknown = [] }, notes) {
  const own = notes.filter(note => RULE_NOTES.includes(note.kind));
  const limits = own.filter(note => note.kind === 'deliveries_limited' && !note.until);
  const past = own.filter(note => !limits.includes(note));
  const isEmpty = (/** @type {RuleList} */ list) => !list.rules?.length && !list.omitted && !list.stale;
  const none = lists.every(isEmpty) && !unknown.length && !limits.length;
  fill($('rules-title'), { title: none ? 'No rules for this group' : 'Rules in force' });
  paragraphs('limits', limits.map(note => note.text));
  paragraphs('rules-unknown', unknown);
  repeat($('rule-lists'), 't-rule-list', none ? [] : lists, showList);
  paragraphs('rules-acted', past.map(note => note.text));
}
