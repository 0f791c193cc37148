// Numbers as people write them: what has one meaning is read, what has two is not. The same rules as in
// ingest/text/number_parser.py; tests/page/written_times.json checks both.

const GROUP_MARKS = " _'’\u00a0\u2009\u202f"; // between groups of three digits, and no decimal mark
const NUMBER = new RegExp(`\\d(?:[\\d.,${GROUP_MARKS}]*\\d)?`, 'g');
const UNSEEN = /^[\ufeff\u200b\u200e\u200f\u2060]+|[\ufeff\u200b\u200e\u200f\u2060]+$/g;

/** The form of a number whose fraction begins with one mark, so that the other one can only divide groups. */
const writtenWith = (decimalMark, groupMark) => new RegExp(`^(\\d+|[1-9]\\d{0,2}([${groupMark}${GROUP_MARKS}])\\d{3}(?:\\2\\d{3})*)(?:[${decimalMark}](\\d+))?$`);
const CONVENTIONS = [writtenWith('.', ','), writtenWith(',', '.')];

/** A text without what nobody sees around it. */
export const trimmed = (text) => text.trim().replace(UNSEEN, '').trim();

/** A number that has one reading itself: a fourth digit tells a fraction from a group. */
function plain(whole, fraction) {
  const digits = whole.replace(/\D/g, '');
  const short = fraction.replace(/0+$/, ''), decimals = short.length === 3 && digits.length <= 3 && digits[0] !== '0' ? `${short}0` : short;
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

/** Why a text is no whole number, and what to write instead; empty for one, and for an empty text. */
export function noCount(text) {
  const clean = trimmed(text), counts = readings(clean).filter((way) => /^\d+$/.test(way));
  if (!clean || (counts.length === 1 && readings(clean).length === 1)) return '';
  return counts.length > 1 ? `"${clean}" has two readings: write ${counts.join(' or ')}.` : `"${clean}" is not a whole number. Use digits only.`;
}

/** The text with its numbers in plain digits, once for each way to read them. */
export const readings = (text) => [...new Set(CONVENTIONS.flatMap((convention) => read(text, convention)))];
