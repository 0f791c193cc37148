// Parses and formats selectors such as {service_name="web", region=~"eu.*"}. The server validates them: a selector that
// cannot be parsed here is still sent unchanged, only without chips.

const STRING = /"(?:[^"\\]|\\[ntr\\"'])*"|'(?:[^'\\]|\\[ntr\\"'])*'|`[^`]*`/.source;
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
  const condition = new RegExp(`\\s*([a-zA-Z_]\\w*|${STRING})\\s*(=~|!~|!=|=)\\s*(${STRING})\\s*(?:,|$)`, 'sy');
  const matchers = [];
  while (condition.lastIndex < inner.length) {
    const [, name, op, value] = condition.exec(inner) ?? [];
    if (!op) return null;
    matchers.push({ name: unquote(name), op, value: unquote(value) });
  }
  return matchers;
}

/** The value of a name or quoted string. */
function unquote(text) {
  if (!/^["']/.test(text)) return text.replaceAll('`', '');
  return text.slice(1, -1).replace(/\\(.)/g, (_, letter) => ESCAPES[letter] ?? letter);
}

/** Format matchers as a selector. */
export const formatSelector = (matchers) =>
  `{${matchers.map(({ name, op, value }) => `${formatName(name)}${op}${quote(value)}`).join(', ')}}`;

/** Add an equality matcher, which replaces all other matchers on its label. */
export function including(matchers, name, value) {
  return [...matchers.filter((matcher) => matcher.name !== name), { name, op: '=', value }];
}

/** Add a matcher that excludes a value, replacing any = or != matcher with that value. */
export function excluding(matchers, name, value) {
  const others = matchers.filter(
    (matcher) => !(matcher.name === name && matcher.value === value && (matcher.op === '=' || matcher.op === '!=')),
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
  const [, name, op, quoteMark, typed] = /^\s*([\w.]*)\s*(=~|!~|!=|=)?\s*(["'`]?)(.*)$/s.exec(
    before.slice(Math.max(open, comma) + 1),
  );
  if (!op) return typed ? at('operator', name) : at('name', '', name);
  if (quoteMark && typed.trimEnd().endsWith(quoteMark)) return at('none');
  const [rest] = (quoteMark && new RegExp(`^[^,}${quoteMark}]*${quoteMark}`).exec(text.slice(caret))) || [''];
  return { ...at('value', name, quoteMark + typed), typed, until: caret + rest.length };
}

/** Replace the typed prefix with a suggestion; returns the new text and caret position. */
export function complete(text, at, suggestion) {
  const isFirst = at.kind === 'name' && !text.includes('{');
  const put = `${isFirst ? '{' : ''}${at.kind === 'value' ? quote(suggestion) : `${formatName(suggestion)}=`}`;
  const after = text.slice(at.until);
  const tail = at.kind === 'value' && !after.includes('}') ? '}' : '';
  return { text: `${text.slice(0, at.from)}${put}${tail}${after}`, caret: at.from + put.length };
}

export const quote = (value) => `"${value.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n')}"`;

const formatName = (name) => (/^[a-zA-Z_]\w*$/.test(name) ? name : quote(name));
