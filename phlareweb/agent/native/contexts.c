/* Lets the tasks that one line starts share their context variables, as they do without the profiler.
 *
 * A context stores its variables in an immutable trie, which its copies share. Setting a task's link makes a new trie
 * of two objects, and those would add a quarter to the garbage collector's work for a task. A trie with the very same
 * values can take its place without any visible effect.
 *
 * A table of links by context would have to grow while signal handlers read it.
 */
#include "contexts.h"

static PyObject *previous; /* borrowed: the context of the task that was started last */

static PyObject **variables_of(PyObject *context) {
    return (PyObject **)((char *)context + CONTEXT_VARIABLES);
}

/* Compares keys and values by identity, so it runs no Python code. A trie with many variables counts as different. */
static bool is_same_node(const char *first, const char *second) {
    if (first == second) return true;
    if (word_at(first, OBJECT_TYPE) != bitmap_node_type || word_at(second, OBJECT_TYPE) != bitmap_node_type ||
        int_at(first, BITMAP_NODE_BITMAP) != int_at(second, BITMAP_NODE_BITMAP))
        return false;
    /* Each item is a key and its value, or NULL and a child node. */
    const char *const *items = (const void *)(first + BITMAP_NODE_ITEMS);
    const char *const *others = (const void *)(second + BITMAP_NODE_ITEMS);
    for (size_t at = 0; at < word_at(first, OBJECT_SIZE); at += 2) {
        if (items[at] != others[at]) return false;
        if (items[at] ? items[at + 1] != others[at + 1] : !is_same_node(items[at + 1], others[at + 1])) return false;
    }
    return true;
}

void share_variables(PyObject *context) {
    if (IS_FREE_THREADED) return; /* another thread may be changing the previous context */
    PyObject *running = (PyObject *)word_at(PyThreadState_Get(), layout.thread_context), *own = *variables_of(context);
    if (!running || context == running || own != *variables_of(running)) return; /* it is no new copy */
    /* During a collection, the previous context may be garbage whose trie is about to be cleared. */
    PyObject *shared = previous && !collecting_state ? *variables_of(previous) : nullptr;
    previous = context;
    if (!shared || shared == own) return;
    if (!is_same_node((char *)word_at(own, HAMT_ROOT), (char *)word_at(shared, HAMT_ROOT))) return;
    *variables_of(context) = Py_NewRef(shared);
    Py_DECREF(own); /* the running context still has it */
}

void stop_sharing(PyObject *context) {
    if (context == previous) previous = nullptr;
}
