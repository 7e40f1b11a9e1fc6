/* Prints facts for INFO and for Prometheus. */
#include "facts.h"

#include "kv/client/clients.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

struct facts facts_of(const struct clients *clients, struct moment now, struct buffer *out,
                      bool metrics)
{
    struct facts f = {.clients = clients, .now = now, .out = out, .metrics = metrics};
    if (clients->host.process != nullptr)
        clients->host.process(clients->host.owner, &f.process);
    return f;
}

/* --- metrics -------------------------------------------------------------------------------- */

static bool is_counter(const char *metric)
{
    static const char end[] = "_total";
    size_t size = strlen(metric);
    return size >= strlen(end) && strcmp(metric + size - strlen(end), end) == 0;
}

void metric_begin(struct buffer *out, const char *field, const char *metric, const char *help,
                  const char *type)
{
    buffer_printf(out, "# HELP simplekv_%s %s.", metric, help);
    if (field != nullptr)
        buffer_printf(out, " In INFO: %s.", field);
    buffer_printf(out, "\n# TYPE simplekv_%s %s\n", metric,
                  type != nullptr      ? type
                  : is_counter(metric) ? "counter"
                                       : "gauge");
}

static void facts_print_label(struct buffer *out, const char *name, const char *text)
{
    buffer_printf(out, "%s=\"", name);
    for (; *text != '\0'; text++)
        buffer_printf(out, *text == '"' || *text == '\\' ? "\\%c" : "%c", *text);
    buffer_append_text(out, "\"");
}

void metric_labels(struct buffer *out, const char *name, const char *text, const char *second,
                   const char *second_text)
{
    if (name == nullptr && second == nullptr)
        return;
    buffer_append_text(out, "{");
    if (name != nullptr)
        facts_print_label(out, name, text);
    if (name != nullptr && second != nullptr)
        buffer_append_text(out, ",");
    if (second != nullptr)
        facts_print_label(out, second, second_text);
    buffer_append_text(out, "}");
}

void metric_histogram(struct buffer *out, const char *metric, const char *label, const char *text,
                      const struct histogram *h, size_t step)
{
    uint64_t count = 0;
    for (size_t i = 0; i < HISTOGRAM_BUCKETS; i++) {
        bool last = i + 1 == HISTOGRAM_BUCKETS;
        char bound[32] = "+Inf";
        count += h->counts[i];
        if (i % step != 0 && !last)
            continue;
        if (!last)
            snprintf(bound, sizeof bound, "%g", (double)(UINT64_C(1) << i) / 1e6);
        buffer_printf(out, "simplekv_%s_bucket", metric);
        metric_labels(out, label, text, "le", bound);
        buffer_printf(out, " %" PRIu64 "\n", count);
    }
    buffer_printf(out, "simplekv_%s_sum", metric);
    metric_labels(out, label, text, nullptr, nullptr);
    buffer_printf(out, " %.6f\nsimplekv_%s_count", (double)h->sum_us / 1e6, metric);
    metric_labels(out, label, text, nullptr, nullptr);
    buffer_printf(out, " %" PRIu64 "\n", count);
}

/* --- facts ---------------------------------------------------------------------------------- */

/* Some applications send INFO for every page, and printf() would take half of its time. */
static void facts_print_field(struct buffer *out, const char *field, struct bytes value)
{
    const struct bytes name = bytes_text(field);
    const size_t size = name.size + value.size + 2;
    uint8_t *at = buffer_reserve(out, size);
    if (at == nullptr)
        return;
    bytes_copy(name, at);
    at[name.size] = ':';
    bytes_copy(value, at + name.size + 1);
    at[size - 1] = '\n';
    buffer_added(out, size);
}

void fact_info(const struct facts *f, const char *field, uint64_t value)
{
    uint8_t digits[BYTES_DIGITS_MAX];
    if (!f->metrics)
        facts_print_field(f->out, field, bytes_of(digits, bytes_print_u64(value, digits)));
}

/* A text may quote a path or a peer. Clients split INFO into lines, and redis-py splits a text with
 * both ',' and '=' into pairs. */
static void facts_clean(char *text)
{
    bool has_comma = strchr(text, ',') != nullptr;
    for (char *c = text; *c != '\0'; c++) {
        if ((unsigned char)*c < ' ' || (has_comma && *c == '='))
            *c = '?';
    }
}

static void facts_copy(const char *from, char *to, size_t size)
{
    size_t used = 0;
    for (; from != nullptr && from[used] != '\0' && used + 1 < size; used++)
        to[used] = from[used];
    to[used] = '\0';
}

void fact_text(const struct facts *f, const char *field, const char *format, ...)
{
    char text[512];
    va_list arguments;
    if (f->metrics)
        return;
    va_start(arguments, format);
    if (strcmp(format, "%s") == 0)
        facts_copy(va_arg(arguments, const char *), text, sizeof text);
    else
        vsnprintf(text, sizeof text, format, arguments);
    va_end(arguments);
    facts_clean(text);
    facts_print_field(f->out, field, bytes_text(text));
}

void fact_number(const struct facts *f, const char *field, uint64_t value, const char *metric,
                 const char *help)
{
    if (!f->metrics) {
        if (field != nullptr)
            fact_info(f, field, value);
        return;
    }
    metric_begin(f->out, field, metric, help, nullptr);
    buffer_printf(f->out, "simplekv_%s %" PRIu64 "\n", metric, value);
}

void fact_time(const struct facts *f, const char *field, uint64_t ms, const char *metric,
               const char *help)
{
    if (!f->metrics) {
        if (field != nullptr)
            fact_info(f, field, ms);
        return;
    }
    metric_begin(f->out, field, metric, help, nullptr);
    buffer_printf(f->out, "simplekv_%s %" PRIu64 ".%03" PRIu64 "\n", metric, ms / 1000, ms % 1000);
}
