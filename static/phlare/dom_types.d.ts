// Types for `tsc`, which checks the scripts in `make lint`. Browsers never load this file.

/**
 * An element that a template defines. The checker cannot see the templates, so this has the members of all the kinds
 * of element that the scripts use. A misspelt member is an error; `value` on a paragraph is not.
 */
type PageElement = HTMLElement &
    Pick<HTMLAnchorElement, 'href' | 'pathname' | 'search'> &
    Pick<HTMLDialogElement, 'close' | 'open' | 'returnValue' | 'showModal'> &
    Pick<HTMLFormElement, 'reset' | 'requestSubmit' | 'reportValidity'> &
    Pick<
        HTMLInputElement,
        | 'checked'
        | 'disabled'
        | 'files'
        | 'max'
        | 'name'
        | 'placeholder'
        | 'required'
        | 'select'
        | 'setCustomValidity'
        | 'setSelectionRange'
        | 'showPicker'
        | 'type'
        | 'value'
        | 'valueAsNumber'
    > &
    Pick<HTMLOptionElement, 'defaultSelected' | 'selected'> &
    Pick<HTMLSelectElement, 'options' | 'selectedIndex' | 'selectedOptions'> &
    Pick<HTMLTableElement, 'rows' | 'tBodies' | 'tHead'> & {
        /** The content of a template, or the value of a meta element. */
        content: any;
        /** The fields of a form, by name. */
        elements: Record<string, PageElement> & Iterable<PageElement>;
    };

interface ParentNode {
    querySelector<Tag extends keyof HTMLElementTagNameMap>(selector: Tag): HTMLElementTagNameMap[Tag] | null;
    querySelector(selector: string): PageElement | null;
    querySelectorAll(selector: string): NodeListOf<PageElement>;
}

interface Element {
    closest(selector: string): PageElement | null;
}

interface HTMLElement {
    readonly children: HTMLCollectionOf<PageElement>;
    readonly firstElementChild: PageElement | null;
    readonly lastElementChild: PageElement | null;
}

interface Document {
    readonly activeElement: PageElement | null;
}

interface UIEvent {
    readonly target: PageElement;
}

interface ClipboardEvent {
    readonly target: PageElement;
}

interface DocumentEventMap {
    /** Sent to theme.js when the user selects a theme. */
    themechosen: CustomEvent<string>;
}
