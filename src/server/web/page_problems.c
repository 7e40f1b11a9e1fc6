/* The list under the headline: each problem of the cluster once, the serious ones first. */
#include "page_internal.h"

#include "diagnosis.h"
#include "kv/server/description.h"
#include "problem_wording.h"

#define PROBLEMS_SHOWN_MAX 20U /* of each severity; all are counted */

struct problem_list {
    struct page *page;
    struct problem_group {
        struct buffer items; /* HTML */
        uint32_t count;
    } serious, warnings;
};

/* Returns where the rest of the item goes, or nullptr if it is only counted. */
static struct buffer *begin_item(struct problem_list *list, enum severity severity)
{
    const bool is_serious = severity == SEVERITY_CRITICAL;
    struct problem_group *group = is_serious ? &list->serious : &list->warnings;
    list->page->problem_count++;
    if (++group->count > PROBLEMS_SHOWN_MAX)
        return nullptr;
    buffer_printf(&group->items, "<li class=\"%s\"><h3>", is_serious ? "bad" : "warn");
    return &group->items;
}

static void end_item(struct buffer *out, const char *advice, const struct problem_details *d)
{
    char text[PROBLEM_TEXT_BYTES];
    buffer_append_text(out, "<p>");
    for (bool code = false; *advice != '\0'; code = !code) {
        buffer_append_text(out, code ? "<code>" : "");
        html_text(out, problem_text(advice, d, text, sizeof text));
        buffer_append_text(out, code ? "</code>" : "");
        advice += strcspn(advice, "`");
        advice += *advice == '`';
    }
    buffer_append_text(out, "</p></li>");
}

/* --- a problem that several members report -------------------------------------------------- */

/* Takes the members up to the next one that reports the row. */
static bool take_reporter(struct bytes *rest, size_t row, struct bytes *member,
                          struct reported_problem *r)
{
    while (description_take_member(rest, member)) {
        for (unsigned i = 0; assessment_read_problem(*member, i, r); i++) {
            if (r->row == row)
                return true;
        }
    }
    return false;
}

static bool has_several_reporters(const struct page *p, size_t row)
{
    struct bytes rest = buffer_bytes(&p->description), member;
    struct reported_problem r;
    unsigned count = 0;
    while (row < PROBLEM_COUNT && assessment_needs_names(row) &&
           take_reporter(&rest, row, &member, &r))
        count++;
    return count > 1;
}

/* Each member can have another error. Without `cases`, its line says no more than the title. */
static void print_reporters(const struct page *p, size_t row, bool has_cases, struct buffer *out)
{
    char text[PROBLEM_TEXT_BYTES];
    struct bytes member;
    struct reported_problem r;
    const char *before = " (reported by ";
    for (struct bytes rest = buffer_bytes(&p->description); take_reporter(&rest, row, &member, &r);
         before = ", ") {
        buffer_append_text(out, before);
        html_bytes(out, fields_text(member, "member"));
    }
    buffer_append_text(out, ")</h3>");
    for (struct bytes rest = buffer_bytes(&p->description);
         has_cases && take_reporter(&rest, row, &member, &r);) {
        buffer_append_text(out, "<p class=\"case\">");
        html_text(out, wording_of_member(member, &r, true, text));
        buffer_append_text(out, "</p>");
    }
}

/* own: the details of this node's case, or nullptr. */
static void print_shared_problem(const struct page *p, size_t row,
                                 const struct problem_details *own, struct buffer *out)
{
    const struct problem *problem = &PROBLEM_TABLE[row];
    const bool has_cases = strchr(problem->line, '{') != nullptr;
    char text[PROBLEM_TEXT_BYTES], general[PROBLEM_TEXT_BYTES];
    html_text(out, wording_with_subject(problem->title, "More than one node", "more than one node",
                                        text));
    print_reporters(p, row, has_cases, out);
    if (own != nullptr && !has_cases)
        end_item(out, problem->advice, own);
    else
        end_item(out,
                 wording_with_subject(wording_general_advice(problem->advice, general),
                                      "Each such node", "each such node", text),
                 &(struct problem_details){});
}

/* --- the list ------------------------------------------------------------------------------- */

static void list_own_problem(void *user, const struct problem *problem,
                             const struct problem_details *d)
{
    struct problem_list *list = user;
    const size_t row = (size_t)(problem - PROBLEM_TABLE);
    char title[PROBLEM_TEXT_BYTES];
    const bool is_first = list->page->assessment.listed[row] == SEVERITY_UNKNOWN;
    struct buffer *out = begin_item(list, problem_severity(problem));
    assessment_add_problem(&list->page->assessment, problem);
    if (out == nullptr)
        return;
    if (is_first && has_several_reporters(list->page, row)) {
        print_shared_problem(list->page, row, d, out);
        return;
    }
    html_text(out, problem_text(problem->title, d, title, sizeof title));
    buffer_append_text(out, "</h3>");
    end_item(out, problem->advice, d);
}

static void list_reported_problem(void *user, struct bytes member, const struct reported_problem *r)
{
    struct problem_list *list = user;
    char name[PROBLEM_TEXT_BYTES / 2], text[PROBLEM_TEXT_BYTES], general[PROBLEM_TEXT_BYTES];
    const struct bytes of = fields_text(member, "member");
    struct buffer *out = begin_item(list, r->severity);
    if (out == nullptr)
        return;
    if (has_several_reporters(list->page, r->row)) {
        print_shared_problem(list->page, r->row, nullptr, out);
        return;
    }
    html_text(out, wording_of_member(member, r, true, text));
    buffer_append_text(out, "</h3>");
    (void)snprintf(name, sizeof name, "%.*s", (int)of.size, (const char *)of.data);
    wording_general_advice(r->row < PROBLEM_COUNT ? PROBLEM_TABLE[r->row].advice : "", general);
    end_item(out, wording_with_subject(general, "{node}", "{node}", text),
             &(struct problem_details){.node = name});
}

/* This node's own findings come first, because their advice has the details. */
void page_judge(struct page *p)
{
    struct problem_list list = {.page = p};
    struct bytes rest = buffer_bytes(&p->description), member;
    buffer_init(&list.serious.items, p->out->allocator);
    buffer_init(&list.warnings.items, p->out->allocator);
    diagnosis_run(p->loop, SHOW_PAGE, list_own_problem, &list);
    while (description_take_member(&rest, &member))
        assessment_add_member(&p->assessment, member, list_reported_problem, &list);
    /* No member reports a missing link as a problem. */
    if (p->problem_count == 0 && p->assessment.severity > SEVERITY_OK)
        list_own_problem(&list, &PROBLEM_TABLE[PROBLEM_PEERS_APART], &(struct problem_details){});
    buffer_append(&p->problems, buffer_bytes(&list.serious.items));
    buffer_append(&p->problems, buffer_bytes(&list.warnings.items));
    buffer_close(&list.serious.items);
    buffer_close(&list.warnings.items);
}
