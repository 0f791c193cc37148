// Data of the side-by-side view, without DOM: which label values are compared, and each function's share in them.
import { formatSelector } from '../../lib/selector.js';

export const MAX_COLUMNS = 12;
const FIRST_COLUMNS = 6;
const PREFERRED = ['version', 'release', 'pod', 'instance'];

/** Natural sort order: 1.9.0 before 1.10.0. */
export const inOrder = (values) => [...values].sort((a, b) => a.localeCompare(b, 'en', { numeric: true }));

/** The labels that have several values among the series. Release and instance labels come first. */
export function labelsToCompare({ labels, truncated }) {
  const several = [...labels]
    .filter(([name, values]) => !truncated.has(name) && values.filter(([value]) => value).length > 1)
    .map(([name]) => name);
  return [
    ...PREFERRED.filter((name) => several.includes(name)),
    ...several.filter((name) => !PREFERRED.includes(name)),
  ];
}

/** Add a matcher to a query. It is inserted as text, because the query may use syntax that the page cannot parse. */
export function narrowQuery(query, name, value) {
  const before = query.includes('{') ? query.replace(/[\s,]*\}\s*$/, '') : `${query}{`;
  return `${before}${before.endsWith('{') ? '' : ', '}${formatSelector([{ name, op: '=', value }]).slice(1)}`;
}

/** The values that get a column: the selected ones, or else the largest. */
export const columnsOf = (chosen, largestFirst) =>
  inOrder(chosen.length ? [...new Set(chosen)].slice(0, MAX_COLUMNS) : largestFirst.slice(0, FIRST_COLUMNS));

/**
 * The share of each function in each column, sorted by descending spread. A share is null where it is not known: the
 * column has no profiles, or more functions than were listed.
 * @param {{total: number, rows: {name: string, self: number, total: number}[], isCut: boolean}[]} columns
 * @param {'self' | 'total'} measure
 * @returns {{name: string, values: ?number[], shares: ?number[], spread: number}[]}
 */
export function sharesAcross(columns, measure) {
  const byName = columns.map(({ rows }) => new Map(rows.map((row) => [row.name, row[measure]])));
  return [...new Set(byName.flatMap((column) => [...column.keys()]))]
    .map((name) => {
      const values = columns.map(({ total, isCut }, at) => byName[at].get(name) ?? (total && !isCut ? 0 : null));
      const shares = values.map((value, at) => (value === null ? null : value / columns[at].total));
      const known = shares.filter((share) => share !== null);
      return { name, values, shares, spread: Math.max(...known) - Math.min(...known) };
    })
    .filter(({ values }) => values.some(Boolean))
    .sort((a, b) => b.spread - a.spread || (a.name < b.name ? -1 : 1));
}
