/* Commands on strings with pieces, when an allocation fails. tests/cluster/commands/test_pieces.py has the rest. */
#include "samples.h"

#define REPLY_MAX 256u

static const char *const CALLS[] = {
    "APPEND k 0123456789",
    "SETRANGE k 1020 0123456789",
    "SETRANGE new 2044 0123456789",
    "SETRANGE plain 1020 0123456789",
    "BITFIELD k SET u16 8184 65535 SET u8 8184 1 SET u16 40952 65535",
    "SETBIT k 9000 1",
    "GETSET k v",
    "LCS k k LEN",
    "BITOP NOT new k",
    "SORT k:l BY * ALPHA GET * STORE sorted",
};

struct outcome {
    bool failed; /* an allocation */
    bool told; /* the reply says so, or the connection ends */
    char strings[REPLY_MAX];
};

/* Runs a call, and lets its n-th allocation fail; 0 = none. */
static struct outcome run_with_pieces(const char *call, uint64_t n)
{
    struct outcome o;
    struct pair p;
    char line[REPLY_MAX];
    samples_open(&p);
    pair_command(&p, 0, "SETRANGE k 2040 old\nSETRANGE k 1022 x\nSETRANGE a 2000 x\nSET plain old");
    struct session *session = &p.nodes[0].session;
    snprintf(line, sizeof line, "%s\r\n", call);
    buffer_reserve(session_output(session), 16384);
    failing_allocator_arm(&p.allocator, n);
    session_read(session, p.now, bytes_text(line));
    o.failed = failing_allocator_disarm(&p.allocator);
    o.told = session->failed || strstr(pair_replies(&p, 0), "out of memory") != nullptr;
    session_close(session);
    session_init(session, &p.nodes[0].node->clients);
    snprintf(
        o.strings, sizeof o.strings, "%s",
        pair_command(
            &p, 0, "STRLEN k\nBITCOUNT k\nEXISTS new\nBITCOUNT new\nSTRLEN plain\nBITCOUNT plain"));
    pair_close(&p);
    return o;
}

TEST(pieces_are_written_all_or_none_if_an_allocation_fails)
{
    struct outcome before = run_with_pieces("PING", 0), o;
    for (size_t i = 0; i < sizeof CALLS / sizeof CALLS[0]; i++) {
        struct outcome after = run_with_pieces(CALLS[i], 0);
        for (uint64_t n = 1; (o = run_with_pieces(CALLS[i], n)).failed; n++) {
            if (!o.told ||
                (strcmp(o.strings, before.strings) != 0 && strcmp(o.strings, after.strings) != 0))
                fail_msg("%s, allocation %u: %s", CALLS[i], (unsigned)n, o.strings);
        }
    }
}
