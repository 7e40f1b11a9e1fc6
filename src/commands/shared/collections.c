/* What the commands on hashes, lists, sets and sorted sets do alike. */
#include "collections.h"

#include "arguments.h"
#include "internal.h"
#include "kv/base/glob.h"
#include "kv/db/fields.h"

void reply_element_name(struct reply *r, const struct db_element *element)
{
    reply_key(r, element->name);
}

bool command_reply_walk(struct db_elements *e, struct db_walk walk,
                        void (*reply)(struct reply *r, const struct db_element *element))
{
    struct db_element element;
    while (db_elements_next(&walk, &element)) {
        reply(e->call->reply, &element);
        if (command_refuse_long_reply(e->call, &e->begin))
            return false;
    }
    return true;
}

/* The line protocol may have to quote names. */
static void reply_lines(struct reply *r, const struct bytes *texts, size_t count,
                        enum db_texts which)
{
    for (size_t i = 0; i < count; i++)
        (which == DB_NAMES || i % 2 == 0 ? reply_key : reply_value)(r, texts[i]);
}

bool command_reply_texts(struct db_elements *e, struct db_walk walk, enum db_texts which)
{
    struct reply *r = e->call->reply;
    struct bytes texts[DB_TEXTS_MAX];
    while (walk.left > 0) {
        size_t count = db_elements_next_texts(&walk, which, texts);
        if (r->form == REPLY_LINE && which != DB_VALUES)
            reply_lines(r, texts, count, which);
        else
            reply_values(r, texts, count);
        if (command_refuse_long_reply(e->call, &e->begin))
            return false;
    }
    return true;
}

/* --- random elements ----------------------------------------------------------------------- */

static void reply_repeated(struct db_elements *e, uint64_t count, const struct element_form *form)
{
    reply_list(e->call->reply, count * form->width);
    for (uint64_t i = 0; i < count; i++) {
        struct db_element element = db_elements_random(e);
        form->reply(e->call->reply, &element);
        if (command_refuse_endless_reply(e->call, &e->begin))
            return;
    }
}

bool command_reply_drawn(struct db_elements *e, uint64_t count, const struct element_form *form,
                         struct buffer *copies)
{
    struct db_element element;
    struct db_drawing d;
    struct listing room;
    bool fits = db_drawing_begin(&d, e, count, &room);
    if (fits)
        (copies != nullptr ? reply_set : reply_list)(e->call->reply, d.left * form->width);
    while (fits && db_drawing_next(&d, &element)) {
        form->reply(e->call->reply, &element);
        if (copies != nullptr)
            db_copies_add(copies, element.name, 0);
        fits = !command_refuse_long_reply(e->call, &e->begin);
    }
    db_drawing_end(&d);
    return fits;
}

/* Reads the count and the option after it, or replies with an error. */
static bool read_count(struct command_call *call, const char *option, int64_t *count,
                       bool *with_values)
{
    *with_values = call->word_count == 4 && option != nullptr && command_word_is(call, 3, option);
    if (!command_signed_count(call, 2, count))
        return false;
    if (call->word_count > 3 && !*with_values)
        reply_error_syntax(call->reply);
    else if (*with_values && (*count < -INT64_MAX / 2 || *count > INT64_MAX / 2))
        reply_error(call->reply, "value is out of range");
    else
        return true;
    return false;
}

void command_random(struct command_call *call, enum db_type type, const struct random_forms *forms)
{
    struct db_elements e;
    struct element_form form = {reply_element_name, 1};
    int64_t count = 0;
    bool with_values = false, one = call->word_count == 2;
    if ((!one && !read_count(call, forms->option, &count, &with_values)) ||
        !db_elements_read(call, call->words[1], type, &e))
        return;
    if (with_values)
        form = call->reply->form == REPLY_RESP3 ? forms->nested : forms->pairs;
    if (one && db_elements_count(&e) == 0)
        reply_missing(call->reply);
    else if (one)
        reply_key(call->reply, db_elements_random(&e).name);
    else if (count < 0 && db_elements_count(&e) > 0)
        reply_repeated(&e, 0 - (uint64_t)count, &form);
    else
        command_reply_drawn(&e, (uint64_t)count, &form, nullptr);
}

/* --- scans --------------------------------------------------------------------------------- */

static void reply_step(struct db_elements *e, struct db_elements_scan s,
                       const struct element_form *form)
{
    struct reply *r = e->call->reply;
    struct db_element element;
    uint8_t cursor[BYTES_DIGITS_MAX];
    struct listing room;
    db_elements_scan_begin(&s, e, &room);
    reply_list(r, 2);
    reply_value(r, bytes_of(cursor, bytes_print_u64(s.cursor, cursor)));
    reply_list(r, s.matches * form->width);
    while (db_elements_scan_next(&s, &element))
        form->reply(r, &element);
}

void command_scan_elements(struct command_call *call, enum db_type type,
                           const struct element_form *form)
{
    struct scan_options o;
    struct db_elements e;
    struct glob glob;
    if (!command_scan_cursor(call, 2, &o) || !db_elements_read(call, call->words[1], type, &e))
        return;
    if (db_elements_count(&e) == 0) { /* Redis does not look at the options then */
        o = (struct scan_options){.pattern = bytes_text("*")};
    } else if (!command_scan_options(call, 3, &o)) {
        return;
    }
    struct db_elements_scan s = {o.cursor, (uint64_t)o.count,
                                 .glob = bytes_equal(o.pattern, bytes_text("*")) ? nullptr : &glob};
    if (glob_init(&glob, o.pattern, false, db_allocator(call)))
        reply_step(&e, s, o.only_names ? &(struct element_form){reply_element_name, 1} : form);
    else
        reply_error(call->reply, "out of memory");
    glob_close(&glob);
}

/* --- writing ------------------------------------------------------------------------------- */

void command_remove_words(struct command_call *call, enum db_type type, enum event_class class,
                          const char *event)
{
    struct db_elements e;
    struct db_element element;
    int64_t removed = 0;
    if (!db_elements_open(call, call->words[1], type, &e))
        return;
    for (size_t i = 2; i < call->word_count; i++) {
        if (type == DB_HASH)
            db_fields_look_ahead(&e, i, (struct db_range){2, call->word_count}, 1);
        if (!db_elements_get(&e, call->words[i], &element)) {
            if (type == DB_HASH && !db_field_remove_due(&e, call->words[i]))
                return;
            continue;
        }
        if (!db_elements_remove(&e, &element))
            return;
        removed++;
    }
    if (removed > 0)
        command_notify_removal(call, class, event, e.key);
    reply_number(call->reply, removed);
}

void command_store(struct command_call *call, struct bytes key, enum db_type type,
                   struct buffer *copies, const char *event)
{
    char name[COMMAND_FULL_NAME_BYTES];
    enum event_class class = type == DB_LIST  ? EVENT_LIST
                             : type == DB_SET ? EVENT_SET
                                              : EVENT_SORTED;
    int64_t count = db_elements_store(call, key, type, copies);
    if (count > 0)
        command_notify(call, class, event != nullptr ? event : command_name(call->command, name),
                       key);
    if (count >= 0)
        reply_number(call->reply, count);
}

void command_store_found(struct command_call *call, struct db_algebra *a)
{
    struct buffer copies;
    buffer_init(&copies, db_allocator(call));
    for (size_t i = 0; i < scored_count(&a->found); i++)
        db_copies_add(&copies, scored_list(&a->found)[i].name, scored_list(&a->found)[i].score);
    buffer_close(&a->found); /* makes room for the write */
    command_store(call, call->words[1], a->takes_sorted ? DB_ZSET : DB_SET, &copies, nullptr);
}
