// Parses numbers in regional formats, and rejects ambiguous ones. The rules are the same as in
// phlareweb/common/text/number_parser.py; tests/js/written_times.json checks both.

const GROUP_MARKS = " _'’\u00a0\u2009\u202f"; // thousands separators that are never decimal marks
const NUMBER = new RegExp(`\\d(?:[\\d.,${GROUP_MARKS}]*\\d)?`, 'g');
const UNSEEN = /^[\ufeff\u200b\u200e\u200f\u2060]+|[\ufeff\u200b\u200e\u200f\u2060]+$/g;

/** The pattern of a number with the given decimal mark and thousands separator. */
const writtenWith = (decimalMark, groupMark) =>
  new RegExp(`^(\\d+|[1-9]\\d{0,2}([${groupMark}${GROUP_MARKS}])\\d{3}(?:\\2\\d{3})*)(?:[${decimalMark}](\\d+))?$`);
const CONVENTIONS = [writtenWith('.', ','), writtenWith(',', '.')];

/** Strip surrounding whitespace and invisible characters. */
export const trimInvisible = (text) => text.trim().replace(UNSEEN, '').trim();

/** Write a number unambiguously: a fourth digit distinguishes a fraction from a group of thousands. */
function plain(whole, fraction) {
  const digits = whole.replace(/\D/g, '');
  const short = fraction.replace(/0+$/, ''),
    decimals = short.length === 3 && digits.length <= 3 && digits[0] !== '0' ? `${short}0` : short;
  return decimals ? `${digits}.${decimals}` : digits;
}

function read(text, convention) {
  let isWhole = true;
  const found = text.replace(NUMBER, (number) => {
    const [, whole, , fraction = ''] = convention.exec(number) ?? [];
    isWhole &&= whole !== undefined;
    return isWhole ? plain(whole, fraction) : '';
  });
  return isWhole ? [found] : [];
}

/** The error message for an invalid whole number, with suggestions; empty if the text is valid or empty. */
export function noCount(text) {
  const clean = trimInvisible(text),
    counts = readings(clean).filter((way) => /^\d+$/.test(way));
  if (!clean || (counts.length === 1 && readings(clean).length === 1)) return '';
  return counts.length > 1
    ? `"${clean}" is ambiguous: write ${counts.join(' or ')}.`
    : `"${clean}" is not a whole number. Use digits only.`;
}

/** All possible readings of a text, with its numbers in plain digits. */
export const readings = (text) => [...new Set(CONVENTIONS.flatMap((convention) => read(text, convention)))];
