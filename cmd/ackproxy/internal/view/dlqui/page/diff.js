// Finds the lines that an edit has changed.

/** @typedef {{change: 'removed' | 'added' | 'same', text: string}} Line */

// Beyond this many pairs of lines, all between the first and the last change counts as changed.
const MAX_COMPARISONS = 4_000_000;

/**
 * Returns all lines of both texts, in order.
 * @param {string} before
 * @param {string} after
 * @returns {Line[]}
 */
export function compareLines(before, after) {
  const old = before.split('\n');
  const edited = after.split('\n');
  const shorter = Math.min(old.length, edited.length);
  let head = 0;
  while (head < shorter && old[head] === edited[head]) head++;
  let tail = 0;
  while (head + tail < shorter && old.at(-1 - tail) === edited.at(-1 - tail)) tail++;

  return [
    ...mark('same', old.slice(0, head)),
    ...align(old.slice(head, old.length - tail), edited.slice(head, edited.length - tail)),
    ...mark('same', old.slice(old.length - tail)),
  ];
}

/**
 * @param {Line['change']} change
 * @param {string[]} texts
 * @returns {Line[]}
 */
function mark(change, texts) {
  return texts.map(text => ({ change, text }));
}

/**
 * Keeps the longest common subsequence.
 * @param {string[]} old
 * @param {string[]} edited
 * @returns {Line[]}
 */
function align(old, edited) {
  if (old.length * edited.length > MAX_COMPARISONS) return [...mark('removed', old), ...mark('added', edited)];

  // common[i][j] is the number of lines that old from i on and edited from j on have in common.
  const common = Array.from({ length: old.length + 1 }, () => new Uint16Array(edited.length + 1));
  for (let i = old.length - 1; i >= 0; i--) {
    for (let j = edited.length - 1; j >= 0; j--) {
      common[i][j] = old[i] === edited[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
    }
  }

  /** @type {Line[]} */
  const lines = [];
  let i = 0;
  let j = 0;
  while (i < old.length && j < edited.length) {
    if (old[i] === edited[j]) {
      lines.push({ change: 'same', text: old[i] });
      i++;
      j++;
    } else if (common[i + 1][j] >= common[i][j + 1]) {
      lines.push({ change: 'removed', text: old[i] });
      i++;
    } else {
      lines.push({ change: 'added', text: edited[j] });
      j++;
    }
  }
  return [...lines, ...mark('removed', old.slice(i)), ...mark('added', edited.slice(j))];
}
