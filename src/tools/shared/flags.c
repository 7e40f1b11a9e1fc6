#include "flags.h"

#include "tool.h"

#include <ctype.h>
#include <getopt.h>

#define FLAG_NAME_BYTES   32u
#define FLAG_HELP_COLUMNS 80

struct flag_spelling {
    char letter[3], name[FLAG_NAME_BYTES]; /* "-y" and "--yes"; "" = none */
    bool takes_value;
};

static struct flag_spelling spell_flag(const struct flag *f)
{
    struct flag_spelling s = {};
    const char *name = strstr(f->label, "--");
    const char *last = name != nullptr ? name : f->label;
    if (name != f->label)
        memcpy(s.letter, f->label, 2);
    if (name != nullptr)
        (void)snprintf(s.name, sizeof s.name, "%.*s", (int)strcspn(name, " "), name);
    s.takes_value = strchr(last, ' ') != nullptr;
    return s;
}

/* getopt_long() would also take "--f" for --force, and "-yes" for -y. So it gets only the row that a word spells. */
static bool spells_flag(const char *word, const struct flag_spelling *s)
{
    const struct bytes name = bytes_of(word, s->takes_value ? strcspn(word, "=") : strlen(word));
    return name.size > 0 &&
           (bytes_equal(name, bytes_text(s->name)) || bytes_equal(name, bytes_text(s->letter)));
}

static const char *take_flag_value(const struct flag_spelling *s, char ***at)
{
    const struct option options[] = {{s->name + 2, required_argument, nullptr, 0},
                                     {nullptr, 0, nullptr, 0}};
    const char letters[] = {'+', ':', s->letter[1], ':', '\0'};
    char *words[] = {(char[]){""}, (*at)[0], (*at)[1], nullptr};
    optind = 0; /* begins anew */
    if (getopt_long(words[2] != nullptr ? 3 : 2, words, letters, options, nullptr) == ':')
        return nullptr;
    *at += optind - 2;
    return optarg == words[1] + 2 ? optarg + 1 : optarg; /* -n=NODE */
}

const struct flag *flags_match(const struct flag *table, char ***at, const char **value)
{
    for (const struct flag *f = table; f->label != nullptr; f++) {
        const struct flag_spelling s = spell_flag(f);
        if (f->label[0] != '-' || !spells_flag(**at, &s))
            continue;
        *value = s.takes_value ? take_flag_value(&s, at) : nullptr;
        return f;
    }
    return nullptr;
}

int flags_turn_on(const struct flag_use *use)
{
    *(bool *)use->target = true;
    return 0;
}

static bool is_operand(enum dash_operands dashes, const char *word)
{
    return word[0] != '-' || dashes == DASH_ANY || (dashes == DASH_ALONE && word[1] == '\0') ||
           (dashes == DASH_NUMBER && isdigit((uint8_t)word[1]));
}

static int apply_flag(const struct tool *t, const struct flag *f, const char *value, void *request)
{
    const struct flag_spelling s = spell_flag(f);
    return f->take(&(struct flag_use){.tool = t,
                                      .name = s.name[0] != '\0' ? s.name : s.letter,
                                      .value = value != nullptr ? value : "",
                                      .lacks_value = s.takes_value && value == nullptr,
                                      .target = (char *)request + f->offset});
}

int flags_read(struct tool *t, void *request)
{
    char **kept = t->words;
    int status = 0;
    for (char **at = t->words; *at != nullptr && status == 0; at++) {
        char *word = *at;
        const char *value;
        const struct flag *f = flags_match(t->command->flags, &at, &value);
        if (f != nullptr && f->take != nullptr)
            status = apply_flag(t, f, value, request);
        else if (f == nullptr && is_operand(t->command->dash_operands, word))
            *kept++ = word;
        else
            status = tool_unknown_word(t, word);
    }
    *kept = nullptr;
    return status;
}

static void print_wrapped(const char *text, int indent)
{
    for (int column = indent; *text != '\0'; text += strspn(text, " ")) {
        const int size = (int)strcspn(text, " ");
        if (column > indent && column + 1 + size > FLAG_HELP_COLUMNS)
            column = printf("\n%*s", indent, "") - 1;
        column += printf("%s%.*s", column > indent ? " " : "", size, text);
        text += size;
    }
    putchar('\n');
}

void flags_print_help(const struct flag *table)
{
    size_t width = 0;
    for (const struct flag *f = table; f->label != nullptr; f++)
        width = strlen(f->label) > width ? strlen(f->label) : width;
    for (const struct flag *f = table; f->label != nullptr; f++)
        print_wrapped(f->help, printf("  %-*s  ", (int)width, f->label));
}
