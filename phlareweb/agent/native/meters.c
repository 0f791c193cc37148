/* Meters: the CPU time that a thread uses during the calls of one route or task, read from its clock.
 *
 * A request of a few milliseconds gets one sample or none, so samples alone give a noisy cost per call. The time of a
 * meter is divided only among the samples taken while it ran. This is stratified sampling: it is unbiased wherever the
 * meters switch, even if calls interleave in an event loop, and exact if a meter runs for just one call.
 *
 * The GIL protects the meters, so a request never waits for the log's lock. A thread that has ended needs no protection.
 */
#include "native.h"

/* Per meter and drain. Reading the clock is a system call, and samples are enough for a route with more calls. */
#define MAX_METERED_CALLS 100

static PyObject *set_labels; /* `labels.current.set` */

bool meters_open(PyObject *labels_variable) {
    set_labels = PyObject_GetAttrString(labels_variable, "set");
    return set_labels || (errno = ENOMEM, false);
}

static void charge(struct meters *meters, int64_t cpu_ns) {
    if (meters->running) meters->running->used_ns += cpu_ns - meters->since_ns;
    meters->since_ns = cpu_ns;
}

/* Returns NULL if all meters are in use. The calls are then only sampled, until the next drain frees the meters. */
static struct meter *meter_of(struct meters *meters, uint64_t labels) {
    for (struct meter *meter = meters->slots; meter < meters->slots + METER_SLOTS; meter++) {
        if (!meter->labels) meter->labels = labels;
        if (meter->labels == labels) return meter;
    }
    return NULL;
}

/* Returns the calling thread's meters, or NULL if the right meter is already running. */
static struct meters *begin_switch(uint64_t labels) {
    if (!is_recording || !this_thread) return NULL;
    struct meters *meters = &this_thread->meters;
    struct meter *next = labels ? meter_of(meters, labels) : NULL;
    if (next && ++next->calls > MAX_METERED_CALLS) next = NULL;
    if (next == meters->running) return NULL;
    meters->sequence |= 1;
    charge(meters, read_clock(CLOCK_THREAD_CPUTIME_ID));
    meters->running = next;
    return meters;
}

static void end_switch(struct meters *meters) {
    if (!meters) return;
    meters->running_labels = meters->running ? meters->running->labels : 0;
    meters->sequence = (meters->sequence | 1) + 1;
}

void switch_meter(uint64_t labels) { end_switch(begin_switch(labels)); }

PyObject *switch_labels(PyObject *labels, bool is_metered) {
    struct meters *meters = begin_switch(is_metered ? (uintptr_t)labels : 0);
    PyObject *token = PyObject_CallFunctionObjArgs(set_labels, labels, NULL);
    end_switch(meters);
    return token;
}

void log_metered_times(struct thread *thread) {
    struct meters *meters = &thread->meters;
    uint64_t running_labels = meters->running ? meters->running->labels : 0;
    /* The last reading of an ended thread's clock may be older than its last switch. */
    charge(meters, Py_MAX(thread->cpu_ns, meters->since_ns));
    for (struct meter *meter = meters->slots; meter < meters->slots + METER_SLOTS && meter->labels; meter++) {
        int64_t used_ns = Py_MIN(meter->used_ns, thread->unreported_ns);
        struct event *event = used_ns > 0 ? log_append(EVENT_CPU_TIME, thread->tid, 0) : NULL;
        if (event) {
            event->labels = meter->labels;
            event->value = used_ns;
            thread->unreported_ns -= used_ns;
        }
        *meter = (struct meter){0};
    }
    if (meters->running) meters->running = meter_of(meters, running_labels);
}
