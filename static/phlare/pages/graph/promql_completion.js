// What can be completed at the caret of a PromQL expression: metric and function names, label names, label values.
import { complete as completeMatcher, completionAt as matcherAt, quote } from '../../lib/selector.js';

// Strings, possibly unterminated, and comments.
const LITERAL = /"(?:[^"\\]|\\.?)*(?:"|$)|'(?:[^'\\]|\\.?)*(?:'|$)|`[^`]*(?:`|$)|#.*/g;
const NAME = /[a-zA-Z_:][\w:]*/.source;
const SELECTOR = new RegExp(`(${NAME})?\\s*\\{[^{}]*$`);
const GROUPING = /\b(?:by|without|on|ignoring|group_left|group_right)\s*\([\w\s,]*$/i;
const AFTER_OPERAND = /(?:[\w)\]}]\s+|[)\]}])$/;
const AFTER_KEYWORD =
  /\b(?:and|or|unless|atan2|bitand|bitor|bitxor|bool|group_left|group_right)\s+$|\b(?:on|ignoring|group_left|group_right)\s*\([^()]*\)\s*$/i;

/** Replace the contents of strings and comments, so that their brackets are not mistaken for syntax. */
export const maskLiterals = (text) => text.replace(LITERAL, (literal) => '"'.repeat(literal.length));

/**
 * The completion context at `caret`: {kind, typed, from, until}. `kind` is 'metric', 'grouping' (a label in a list such
 * as `by (...)`), 'none', or inside braces one of the kinds of selector.js; the context then also has the `metric`.
 */
export function completionAt(text, caret) {
  const before = maskLiterals(text.slice(0, caret));
  const selector = SELECTOR.exec(before);
  if (selector) {
    const brace = before.lastIndexOf('{'),
      at = matcherAt(text.slice(brace), caret - brace);
    return { ...at, from: brace + at.from, until: brace + at.until, metric: selector[1] ?? '' };
  }
  const [typed] = /[\w:]*$/.exec(before),
    start = before.slice(0, caret - typed.length);
  const at = (kind) => ({
    kind,
    typed,
    from: start.length,
    until: caret + /^[\w:]*/.exec(text.slice(caret))[0].length,
  });
  if (GROUPING.test(before)) return at('grouping');
  const expectsOperator = AFTER_OPERAND.test(start) && !AFTER_KEYWORD.test(start);
  return at(/^[a-zA-Z_]/.test(typed) && !expectsOperator && !/\[[^\]]*$/.test(before) ? 'metric' : 'none');
}

/** The selector for a metric name, which needs quotes if it has characters such as dots. */
export const metricSelector = (name) => (new RegExp(`^${NAME}$`).test(name) ? name : `{${quote(name)}}`);

/** Replace the typed prefix with a suggestion; returns the new text and caret position. Functions end in "(". */
export function complete(text, at, suggestion) {
  const before = text.slice(0, at.from),
    after = text.slice(at.until);
  if (at.kind === 'name' || at.kind === 'value') {
    const end = at.until + maskLiterals(after).search(/[{)]|$/); // a later selector's brace does not close this one
    const done = completeMatcher(text.slice(0, end), at, suggestion);
    return { text: done.text + text.slice(end), caret: done.caret };
  }
  const isCall = at.kind === 'metric' && suggestion.endsWith('(');
  const name =
    at.kind === 'metric' ? metricSelector(suggestion) : /^\w+$/.test(suggestion) ? suggestion : quote(suggestion);
  const put = isCall ? suggestion : name;
  return { text: before + put + (isCall ? after.replace(/^\(/, '') : after), caret: at.from + put.length };
}
