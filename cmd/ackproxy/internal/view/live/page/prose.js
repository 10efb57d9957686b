// Sentences have their names in double quotes, escaped as in Go and in JSON. The page shows those names as code.
import { fill, h } from './dom.js';

const QUOTED = /("(?:[^"\\]|\\.)*")/;

/**
 * Sets off a name in a sentence that the page writes itself. Characters that cannot be seen are escaped.
 * @param {string} name
 * @returns {string}
 */
export function quote(name) {
  return JSON.stringify(name).replace(/\p{C}/gu, hidden => `\\u${hidden.codePointAt(0)?.toString(16).padStart(4, '0')}`);
}

/**
 * Returns a name without its quotes. If it has escapes for invisible characters, all its escapes stay.
 * @param {string} quoted
 * @returns {string}
 */
function unquote(quoted) {
  const inner = quoted.slice(1, -1);
  return /^(?:[^\\]|\\["\\])+$/.test(inner) ? inner.replace(/\\(.)/g, '$1') : inner || quoted;
}

/**
 * Returns the nodes of a sentence. All its parts are text, whatever they contain.
 * @param {string} sentence
 * @param {(name: string) => string} [abbreviate]
 * @returns {(string | HTMLElement)[]}
 */
export function prose(sentence, abbreviate = name => name) {
  return sentence.split(QUOTED).map((part, i) => i % 2 ? h('code.name', abbreviate(unquote(part))) : part);
}

/** @type {WeakMap<Element, string>} The sentence that an element shows. */
const shown = new WeakMap();

/**
 * Shows a sentence in an element. Unchanged text stays, so that the user can copy it.
 * @param {Element | null} node
 * @param {string} sentence
 * @returns {void}
 */
export function say(node, sentence) {
  if (!node || shown.get(node) === sentence) return;
  shown.set(node, sentence);
  node.replaceChildren(...prose(sentence));
}

/**
 * Is like fill, for sentences.
 * @param {HTMLElement | null} node
 * @param {Record<string, string>} sentences
 * @returns {void}
 */
export function fillSentences(node, sentences) {
  const { fields } = fill(node, {});
  for (const [key, sentence] of Object.entries(sentences)) say(fields[key], sentence);
}
