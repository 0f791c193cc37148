// The form that compares two values of a label: lists of labels and of their values.
import { SIDES } from './diff_sides.js';
import { element } from '../../lib/dom.js';
import { failure } from '../../lib/notices.js';
import { MAX_LISTED, getJson } from '../../lib/requests.js';

/**
 * Fill the form's lists when they are opened.
 * @param form has the fields label, left_value and right_value
 * @param details the element around the form
 * @param callbacks `range()` returns the API parameters; `onnotices(notices)` receives the errors, if any
 */
export function listLabels(form, details, { range, onnotices }) {
  const names = form.elements.label;
  async function list() {
    try {
      const chosen = names.value || (await listNames());
      if (!chosen) return;
      const parameters = { ...range(), limit: MAX_LISTED };
      const { names: values, is_truncated: isTruncated } = await getJson(
        `/api/v1/labels/${encodeURIComponent(chosen)}/values`,
        { parameters },
      );
      if (names.value !== chosen) return; // another label was selected meanwhile, and its values may already be shown
      for (const side of SIDES)
        form.elements[`${side}_value`].replaceChildren(...values.map((value) => element('option', {}, value)));
      form.elements.right_value.selectedIndex = Math.min(1, values.length - 1);
      onnotices(
        isTruncated ? [['info', `Not all values of ${chosen} are listed. Type any other into the queries.`]] : [],
      );
    } catch (error) {
      onnotices([failure('Could not load labels', error, list)]);
    }
  }
  async function listNames() {
    const response = await getJson('/api/v1/labels', { parameters: range() });
    names.replaceChildren(
      ...response.names.filter((label) => !label.startsWith('__')).map((label) => element('option', {}, label)),
    );
    return names.value;
  }
  details.addEventListener('toggle', () => {
    if (details.open) list();
  });
  names.addEventListener('change', list);
}
