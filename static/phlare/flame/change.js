// Computes and formats the change of a value from A to B, for the colours, tooltips and tables of a comparison.
import { percent, quantity, formatSigned } from '../lib/format.js';

const MIN_FACTOR_GROWTH = 9; // growth of at least this is shown as a factor, not a percentage

/** Whether shares of each side's total or absolute values are compared. @typedef {'share' | 'absolute'} Mode */

/**
 * Compute the change of a value.
 * @param {Mode} mode
 * @returns `kind` ('new', 'gone', 'grew', 'shrank' or 'same'); `change`, as a fraction of the total in share mode and
 * otherwise in the unit of the values; and `ratio`, the change relative to A (Infinity for a new value).
 */
export function changeOf(left, right, leftTotal, rightTotal, mode) {
  const a = mode === 'share' ? left / (leftTotal || 1) : left;
  const b = mode === 'share' ? right / (rightTotal || 1) : right;
  const change = b - a;
  const ratio = a ? change / a : b ? Infinity : 0;
  const kind = a === b ? 'same' : !a ? 'new' : !b ? 'gone' : change > 0 ? 'grew' : 'shrank';
  return { kind, change, ratio };
}

/** The change relative to the larger side, from -1 (gone) through 0 to 1 (new). */
export const degreeOf = (ratio) => (ratio === Infinity ? 1 : ratio > 0 ? ratio / (1 + ratio) : ratio);

/**
 * The value of one side.
 * @param {Mode} mode
 */
export const sideText = (value, whole, mode, unit) =>
  mode === 'share' ? percent(value / (whole || 1)) : quantity(value, unit);

/**
 * Format a change in the compared unit and relative to A.
 * @param change a result of changeOf
 * @param {Mode} mode
 * @returns {[string, string]}
 */
export function changeTexts({ kind, change, ratio }, mode, unit) {
  if (kind === 'same') return ['0', ''];
  const size = formatSigned(change, (value) =>
    mode === 'share' ? percent(value).replace('%', 'pp') : quantity(value, unit),
  );
  return [
    size,
    { new: 'new', gone: 'removed' }[kind] ??
      (ratio >= MIN_FACTOR_GROWTH ? `×${quantity(1 + ratio, '')}` : formatSigned(ratio, percent)),
  ];
}
