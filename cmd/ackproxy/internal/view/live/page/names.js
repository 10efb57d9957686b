// Clients choose their names, and a name can have hundreds of characters. Names often differ only at the end, so the
// middle is left out. If two names then look the same, the later one gets a number.

const UNIT = 100, MAX_CACHED = 20_000;
const ruler = /** @type {CanvasRenderingContext2D} */ (document.createElement('canvas').getContext('2d'));

/** @type {Map<string, string>} The short form for each width and name. */
const shortened = new Map();
/** @type {Set<string>} The short forms in use, with their widths. */
const taken = new Set();
/** @type {Map<string, number>} The number of a name, which is the same everywhere on the page. */
const numbers = new Map();

/**
 * Returns the longest form of a name that fits, with `gap` in place of its middle.
 * @param {string} name
 * @param {number} width
 * @param {string} gap
 * @returns {string}
 */
function cut(name, width, gap) {
  const letters = [...name];
  for (let keep = Math.min(letters.length - 1, Math.floor(width * 4)); ; keep--) {
    const head = Math.floor(keep * 0.4), text = letters.slice(0, head).join('') + gap + letters.slice(head - keep).join('');
    if (keep <= 1 || ruler.measureText(text).width <= width * UNIT) return text;
  }
}

/**
 * Returns a name, shortened if necessary.
 * @param {string} name
 * @param {number} width the room for it, in em
 * @returns {string}
 */
export function short(name, width = 14) {
  const known = shortened.get(`${width} ${name}`);
  if (known !== undefined) return known;
  if (shortened.size >= MAX_CACHED) { shortened.clear(); taken.clear(); numbers.clear(); }
  ruler.font = `600 ${UNIT}px ${getComputedStyle(document.documentElement).fontFamily}`;
  let text = ruler.measureText(name).width <= width * UNIT ? name : cut(name, width, '…');
  if (text !== name && (numbers.has(name) || taken.has(`${width} ${text}`))) {
    numbers.set(name, numbers.get(name) ?? numbers.size + 2);
    text = cut(name, width, `…${numbers.get(name)}…`);
  }
  taken.add(`${width} ${text}`);
  shortened.set(`${width} ${name}`, text);
  return text;
}
