// Parses and formats selectors such as {service_name="web", region=~"eu.*"}. The server validates them: a selector that
// cannot be parsed here is still sent unchanged, only without chips.

const STRING = /"(?:[^"\\]|\\[ntr\\"'])*"|'(?:[^'\\]|\\[ntr\\"'])*'|`[^`]*`/.source;
const CONDITION = new RegExp(`\\s*([a-zA-Z_]\\w*|${STRING})\\s*(=~|!~|!=|=)\\s*(${STRING})\\s*(?:,|$)`, 'sy');
// With any escapes; the last string may be unterminated.
const QUOTED = /"(?:[^"\\]|\\.?)*(?:"|$)|'(?:[^'\\]|\\.?)*(?:'|$)|`[^`]*(?:`|$)/gs;
const ESCAPES = { n: '\n', t: '\t', r: '\r' };

/** @typedef {{name: string, op: string, value: string}} Matcher */

/**
 * The matchers of a selector, or null if the text is not a plain list of them.
 * @returns {Matcher[] | null}
 */
export function parseSelector(text) {
  const inner = /^\s*\{(.*)\}\s*$/s.exec(text)?.[1].trim();
  if (inner === undefined) return null;
  const matchers = [];
  for (CONDITION.lastIndex = 0; CONDITION.lastIndex < inner.length;) {
    const [, name, op, value] = CONDITION.exec(inner) ?? [];
    if (!op) return null;
    matchers.push({ name: unquoted(name), op, value: unquoted(value) });
  }
  return matchers;
}

/** The value of a name or quoted string. */
function unquoted(text) {
  if (!/^["']/.test(text)) return text.replaceAll('`', '');
  return text.slice(1, -1).replace(/\\(.)/g, (_, letter) => ESCAPES[letter] ?? letter);
}

/** Format matchers as a selector. */
export const formatSelector = (matchers) =>
  `{${matchers.map(({ name, op, value }) => `${written(name)}${op}${quoted(value)}`).join(', ')}}`;

/** Add an equality matcher, which replaces all other matchers on its label. */
export function including(matchers, name, value) {
  return [...matchers.filter((one) => one.name !== name), { name, op: '=', value }];
}

/** Add a matcher that excludes a value, replacing any = or != matcher with that value. */
export function excluding(matchers, name, value) {
  const others = matchers.filter(
    (one) => !(one.name === name && one.value === value && (one.op === '=' || one.op === '!=')),
  );
  return [...others, { name, op: '!=', value }];
}

/** The completion context at `caret`: {kind: 'name' | 'operator' | 'value' | 'none', name, typed, from, until}. */
export function completionAt(text, caret) {
  const before = text.slice(0, caret),
    open = before.indexOf('{');
  const at = (kind, name = '', typed = '') => ({ kind, name, typed, from: caret - typed.length, until: caret });
  if (open < 0) return at(before.trim() ? 'none' : 'name');
  const comma = before.replace(QUOTED, (string) => string.replaceAll(',', ' ')).lastIndexOf(',');
  const [, name, op, quote, typed] = /^\s*([\w.]*)\s*(=~|!~|!=|=)?\s*(["'`]?)(.*)$/s.exec(
    before.slice(Math.max(open, comma) + 1),
  );
  if (!op) return typed ? at('operator', name) : at('name', '', name);
  if (quote && typed.trimEnd().endsWith(quote)) return at('none');
  const [rest] = (quote && new RegExp(`^[^,}${quote}]*${quote}`).exec(text.slice(caret))) || [''];
  return { ...at('value', name, quote + typed), typed, until: caret + rest.length };
}

/** Replace the typed prefix with a suggestion; returns the new text and caret position. */
export function complete(text, at, suggestion) {
  const isFirst = at.kind === 'name' && !text.includes('{');
  const put = `${isFirst ? '{' : ''}${at.kind === 'value' ? quoted(suggestion) : `${written(suggestion)}=`}`;
  const after = text.slice(at.until);
  const tail = at.kind === 'value' && !after.includes('}') ? '}' : '';
  return { text: `${text.slice(0, at.from)}${put}${tail}${after}`, caret: at.from + put.length };
}

export const quoted = (value) => `"${value.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n')}"`;

const written = (name) => (/^[a-zA-Z_]\w*$/.test(name) ? name : quoted(name));
