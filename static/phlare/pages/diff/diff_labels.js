// The form that compares two values of a label: lists of labels and of their values.
import { SIDES, withoutLabel } from './diff_sides.js';
import { failure } from '../../lib/notices.js';
import { MAX_LISTED, getJson } from '../../lib/requests.js';

/**
 * Fill the form's lists when they are opened.
 * @param form has the fields label, left_value and right_value
 * @param details the element around the form
 * @param callbacks `selection()` returns the API parameters of B; `onnotices(notices)` receives the errors, if any
 * @returns a function that updates open lists after the selection has changed
 */
export function listLabels(form, details, { selection, onnotices }) {
  const names = form.elements.label;
  const scope = () => JSON.stringify({ ...selection(), query: withoutLabel(selection().query, names.value) });
  let listed = ''; // the scope of the listed values
  async function list() {
    try {
      const chosen = await listNames();
      if (!chosen) return;
      listed = scope();
      const parameters = { ...selection(), query: withoutLabel(selection().query, chosen), limit: MAX_LISTED };
      const { names: values, is_truncated: isTruncated } = await getJson(
        `/api/v1/labels/${encodeURIComponent(chosen)}/values`,
        { parameters },
      );
      if (names.value !== chosen) return; // another label was selected meanwhile, and its values may already be shown
      values.sort(new Intl.Collator('en', { numeric: true }).compare); // 1.9 before 1.10
      SIDES.forEach((side, index) => {
        const field = form.elements[`${side}_value`];
        const selected = values.includes(field.value) ? field.value : values[Math.min(index, values.length - 1)];
        field.replaceChildren(...values.map((value) => new Option(value, value, false, value === selected)));
      });
      onnotices(
        isTruncated ? [['info', `Not all values of ${chosen} are listed. Type any other into the queries.`]] : [],
      );
    } catch (error) {
      onnotices([failure('Could not load labels', error, list)]);
    }
  }
  async function listNames() {
    const response = await getJson('/api/v1/labels', { parameters: selection() });
    const labels = response.names.filter((label) => !label.startsWith('__'));
    names.replaceChildren(...labels.map((label) => new Option(label, label, false, label === names.value)));
    return names.value;
  }
  details.addEventListener('toggle', () => {
    if (details.open) list();
  });
  names.addEventListener('change', list);
  return () => {
    if (details.open && scope() !== listed) list();
  };
}
