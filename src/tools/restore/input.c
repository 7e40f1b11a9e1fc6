#include "input.h"

#include "../shared/made.h"
#include "../shared/waiting.h"
#include "kv/formats/segment_file.h"
#include "kv/tools/unpack.h"

#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

/* Where the plain backup goes. A stream of its own keeps the reason of a failed write apart from the input's faults. */
struct spool {
    FILE *file; /* NULL = the file is only verified */
    int error; /* errno */
};

static ssize_t write_spool(void *spool, const char *data, size_t size)
{
    struct spool *s = spool;
    if (s->file != nullptr && s->error == 0 &&
        (fwrite(data, 1, size, s->file) != size || fflush(s->file) != 0))
        s->error = errno;
    return s->error == 0 ? (ssize_t)size : 0;
}

/* The last line has the reason of a failure, or else a count. Those before it name what simple-kv lacks. */
static int pass_on_messages(const struct tool *t, const char *name, struct bytes lines, int status)
{
    static const char SPEAKER[] = "simple-kv: ", UNREAD[] = ": cannot read: ";
    struct bytes line = bytes_take_until(&lines, '\n');
    for (; lines.size > 0; line = bytes_take_until(&lines, '\n')) {
        /* If a packed file is damaged, the reader of its format only knows that it cannot read. */
        if (memmem(line.data, line.size, UNREAD, strlen(UNREAD)) == nullptr)
            fprintf(stderr, "%.*s\n", (int)line.size, line.data);
    }
    if (status == 0)
        return 0;
    if (line.size >= strlen(SPEAKER) && memcmp(line.data, SPEAKER, strlen(SPEAKER)) == 0)
        line = bytes_after(line, strlen(SPEAKER));
    return tool_fail(t, STATUS_FAILED, "%s: %.*s; nothing was written", name, (int)line.size,
                     line.data);
}

static int unpack_to_spool(struct tool *t, struct input *p, FILE *in, const struct unpacking *how,
                           struct spool *spool)
{
    char *text = nullptr;
    size_t size = 0;
    int status = -1;
    struct options *o = calloc(1, sizeof *o);
    FILE *messages = open_memstream(&text, &size); /* the disk may be full */
    FILE *out = fopencookie(spool, "w", (cookie_io_functions_t){.write = write_spool});
    if (o != nullptr && messages != nullptr && out != nullptr) {
        o->import_json = how->takes_json;
        o->skip_unsupported = how->skips_unsupported;
        o->databases = how->databases;
        status = unpack_run(in, out, messages, o, &p->is_of_redis);
    }
    if (out != nullptr)
        fclose(out);
    if (messages != nullptr)
        fclose(messages);
    if (status < 0 || text == nullptr)
        status = tool_fail(t, STATUS_FAILED, "out of memory");
    else if (spool->error != 0)
        status = tool_cannot_copy(t, p->name, spool->error, "; nothing was written");
    else
        status = pass_on_messages(t, p->name, bytes_of(text, size), status);
    free(text);
    free(o);
    return status;
}

int input_convert(struct tool *t, FILE *in, const struct unpacking *how, struct input *p)
{
    p->file = tool_temporary_file();
    if (p->file == nullptr)
        return tool_cannot_copy(t, p->name, errno, "; nothing was written");
    return unpack_to_spool(t, p, in, how, &(struct spool){.file = p->file});
}

/* A pipe refuses pread(). */
static bool begins_as_backup(FILE *file)
{
    char magic[SEGMENT_MAGIC_BYTES];
    return pread(fileno(file), magic, sizeof magic, 0) == (ssize_t)sizeof magic &&
           memcmp(magic, SEGMENT_MAGIC, sizeof magic) == 0;
}

int input_check_path(const char *path)
{
    struct stat file;
    if (strcmp(path, "-") == 0)
        return 0;
    if (access(path, R_OK) != 0 || stat(path, &file) != 0)
        return errno;
    return S_ISDIR(file.st_mode) ? EISDIR : 0;
}

void input_await_stdin(struct waiting *w)
{
    while (poll(&(struct pollfd){.fd = STDIN_FILENO, .events = POLLIN}, 1, WAITING_QUIET_MS) == 0)
        waiting_tell(w, "stdin", "it is open, but sends no data");
}

static ssize_t read_awaited_stdin(void *waiting, char *data, size_t size)
{
    input_await_stdin(waiting);
    return read(STDIN_FILENO, data, size);
}

static int convert_stdin(struct tool *t, const struct unpacking *how, struct input *p)
{
    struct waiting waiting = {};
    FILE *in = fopencookie(&waiting, "r", (cookie_io_functions_t){.read = read_awaited_stdin});
    if (in == nullptr)
        return tool_fail(t, STATUS_FAILED, "out of memory");
    int status = input_convert(t, in, how, p);
    fclose(in);
    return status;
}

int input_open(struct tool *t, const char *path, const struct unpacking *how, struct input *p)
{
    *p = (struct input){.name = path};
    if (strcmp(path, "-") == 0)
        return convert_stdin(t, how, p);
    int error = input_check_path(path);
    FILE *in = error == 0 ? fopen(path, "rbe") : nullptr;
    if (in == nullptr)
        return tool_fail(t, STATUS_FAILED, "cannot read %s: %s", path,
                         strerror(error != 0 ? error : errno));
    if (!how->takes_json && begins_as_backup(in)) { /* it needs no room for a copy */
        p->file = in;
        return unpack_to_spool(t, p, in, how, &(struct spool){});
    }
    int status = input_convert(t, in, how, p);
    fclose(in);
    return status;
}

void input_tell_made(struct tool *t, const struct input *p)
{
    struct segment_file f;
    if (p->is_of_redis)
        return;
    rewind(p->file);
    if (segment_file_open(&f, p->file, &t->allocator) == 0 && segment_file_header(&f) == 0)
        tool_say("%s was made at %s", strcmp(p->name, "-") == 0 ? "The backup" : p->name,
                 made_text(f.reader.header.created_ms, (char[MADE_TEXT_BYTES]){}));
    segment_file_close(&f);
}

void input_close(struct input *p)
{
    if (p->file != nullptr)
        fclose(p->file);
    p->file = nullptr;
}
