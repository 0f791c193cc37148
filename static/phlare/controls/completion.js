// A list of suggestions below a query field.
import { element } from '../lib/dom.js';

const MAX_SUGGESTIONS = 50;

export class Completion {
  offered = [];
  active = -1;
  at = null;
  lists = new Map();

  /**
   * `input` is a combobox and `list` its listbox. `language` has `completionAt` and `complete`, as in selector.js, and
   * `suggestions(at, cached)`, which resolves with the candidates. `cached(key, read)` caches until the field loses
   * focus.
   */
  constructor(input, list, language) {
    this.input = input;
    this.list = list;
    this.language = language;
    input.addEventListener('input', () => this.offer());
    input.addEventListener('click', () => this.offer());
    input.addEventListener('blur', () => {
      this.lists.clear();
      this.close();
    });
    input.addEventListener('keydown', (event) => this.key(event));
  }

  async offer() {
    const { input } = this;
    const at = this.language.completionAt(input.value, input.selectionStart ?? 0);
    const context = { text: input.value, at };
    this.pendingContext = context;
    let all = [];
    try {
      all = await this.language.suggestions(at, (key, read) => this.cached(key, read));
    } catch {
      /* completion is optional; running the query reports the error */
    }
    if (this.pendingContext !== context || document.activeElement !== input) return;
    const place = (text) => text.toLowerCase().indexOf(at.typed.toLowerCase());
    const found = all.filter((text) => place(text) >= 0 && text !== at.typed);
    // Prefix matches first.
    this.show(found.sort((a, b) => Number(place(a) > 0) - Number(place(b) > 0)).slice(0, MAX_SUGGESTIONS), at);
  }

  cached(key, read) {
    const pending = this.lists.get(key) ?? read();
    this.lists.set(key, pending);
    pending.catch(() => this.lists.delete(key));
    return pending;
  }

  show(offered, at) {
    this.offered = offered;
    this.at = at;
    this.active = -1;
    this.list.replaceChildren(
      ...offered.map((text, index) =>
        element(
          'li',
          {
            role: 'option',
            id: `${this.list.id}-${index}`,
            'aria-selected': false,
            onpointerdown: (event) => {
              event.preventDefault();
              this.accept(index);
            },
          },
          text || '(empty)',
        ),
      ),
    );
    this.list.hidden = !offered.length;
    this.input.ariaExpanded = String(offered.length > 0);
    this.input.removeAttribute('aria-activedescendant');
  }

  close() {
    this.pendingContext = null;
    this.show([], null);
  }

  accept(index) {
    const { text, caret } = this.language.complete(this.input.value, this.at, this.offered[index]);
    this.input.value = text;
    this.input.setSelectionRange(caret, caret);
    if (this.at.kind === 'name') this.offer();
    else this.close();
  }

  key(event) {
    const { offered, list, input } = this;
    if (!offered.length) return;
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step) {
      this.active = (Math.max(this.active, step < 0 ? 0 : -1) + step + offered.length) % offered.length;
      [...list.children].forEach((item, index) => {
        item.ariaSelected = String(index === this.active);
      });
      list.children[this.active].scrollIntoView({ block: 'nearest' });
      input.setAttribute('aria-activedescendant', list.children[this.active].id);
    } else if (event.key === 'Escape') this.close();
    else if ((event.key === 'Enter' || event.key === 'Tab') && this.active >= 0) this.accept(this.active);
    else return;
    event.preventDefault();
  }
}
