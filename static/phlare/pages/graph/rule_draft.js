// Drafts an alerting rule from the query of the metrics page.
import { maskLiterals } from './promql_completion.js';
import { parseSelector } from '../../lib/selector.js';

/** The operators that bind no more tightly than the comparison with the threshold. */
const WEAK_OPERATOR = /\b(?:and|or|unless)\b|[<>=]/i;
const LABELS =
  '{{ range $name, $text := $labels }}{{ if ne $name "__name__" }}, {{ $name }}={{ $text }}{{ end }}{{ end }}';

/** Replace all that is inside brackets. Strings and comments must be masked. */
function outermost(code) {
  let depth = 0;
  return code.replace(/./gs, (character) => {
    if (')]}'.includes(character)) depth--;
    const shown = depth ? '"' : character;
    if ('([{'.includes(character)) depth++;
    return shown;
  });
}

/** Split an expression at an operator that is not inside brackets. */
function operands(code, operator) {
  const starts = [...outermost(code).matchAll(operator)];
  return [0, ...starts.map((match) => match.index + match[0].length)].map((start, index) =>
    code.slice(start, starts[index]?.index),
  );
}

/** Whether every series of the result has passed a test. Otherwise a rule fires for as long as there is data. */
function hasCondition(code) {
  const alternatives = operands(code, /\bor\b/gi);
  if (alternatives.length > 1) return alternatives.every(hasCondition);
  const requirements = operands(code, /\b(?:and|unless)\b/gi);
  if (requirements.length > 1) return operands(operands(code, /\bunless\b/gi)[0], /\band\b/gi).some(hasCondition);
  const outer = outermost(code);
  if (/^[\s"]*\("*\)[\s"]*$/.test(outer)) return hasCondition(code.slice(outer.indexOf('(') + 1, outer.indexOf(')')));
  return /(?:[<>]=?|[=!]=)(?!=|\s*bool\b)|^[\s"]*absent(?:_over_time)?\s*\("*\)[\s"]*$/i.test(outer);
}

/** The first metric and the values that its labels must have, so that the rules of two services get two names. */
function nameOf(query, code) {
  const metric = code
    .replace(/\{[^}]*\}|\b(?:by|without|on|ignoring)\s*\([^)]*\)/gi, '')
    .match(/\b[a-zA-Z_][\w:]*(?![\w:]|\s*\()/)?.[0];
  const matchers = [...code.matchAll(/\{[^}]*\}/g)].flatMap(
    ({ 0: { length }, index }) => parseSelector(query.slice(index, index + length)) ?? [],
  );
  const values = matchers.filter(({ op }) => op.startsWith('=')).map(({ value }) => value);
  const words = [...new Set([metric ?? 'metric', ...values])].join(' ').match(/[\p{L}\p{N}]+/gu) ?? [];
  return words.map((word) => word[0].toUpperCase() + word.slice(1)).join('');
}

/** A rule file with one alert on `query`. A query without a condition is compared with `threshold`. */
export function ruleFile(query, threshold) {
  const code = maskLiterals(query);
  const isCondition = hasCondition(code);
  const name = nameOf(query, code) + (isCondition ? 'Alert' : 'High');
  const ended = query.includes('#') ? `${query}\n` : query; // a comment lasts until the end of its line
  const operand = WEAK_OPERATOR.test(outermost(code)) ? `(${ended})` : ended;
  const expr = isCondition ? query : `${operand}${operand.endsWith('\n') ? '' : ' '}> ${threshold}`;
  return `groups:
  - name: ${name}
    rules:
      - alert: ${name}
        expr: |-
          ${expr.replaceAll('\n', '\n          ')}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The value is {{ $value | humanize }}${LABELS}'
`;
}
