/* One node and one client of it, for tests of what commands answer. */
#ifndef CLIENT_H
#define CLIENT_H

#include "pair.h"
#include "unit.h"

/* *state: a struct pair of one node, which has been configured but not started. */
int client_set_up(void **state);

/* Sends the words of a text, as an array: what lies between single spaces, "" for an empty word being
 * written as ~. The reply is borrowed until the next call, its last line end left out. The client's
 * replies are RESP from here on. */
const char *client_send(struct pair *p, const char *words);

/* A refused login is answered with a delay. Returns the answer to the command that was sent last. */
const char *client_await_refusal(struct pair *p);

/* Lets what takes several turns come to its end: FLUSHALL of many keys. Returns the answer. */
const char *client_finish(struct pair *p, uint32_t node);

/* Whether a line is answered with an error of one line that holds `part`. */
bool client_is_refused(struct pair *p, const char *line, const char *part);

/* Writes on two nodes while they have no link, and then lets them meet. */
void client_write_both(struct pair *p, const char *first, const char *second);

/* Both must give this answer. */
void client_assert_both(struct pair *p, const char *line, const char *answer);

/* SHA-256 of "bobs password". */
#define CLIENT_DIGEST "0a090ce1bead822cb89ef36c43ddbb7b6ac9da2110bc0f6f478543237bb7d8f0"

/* Gives the first node this users file, and no passwords. */
void client_use_users_file(struct pair *p, const char *text);

/* Logs in as a user with this password. */
void client_log_in(struct pair *p, const char *name);

#define assert_answer(p, line, answer) assert_string_equal(pair_command(p, 0, line), answer)
#define assert_resp(p, words, answer)  assert_string_equal(client_send(p, words), answer)

#define CLIENT_TEST(name) TEST_WITH(name, client_set_up, pair_tear_down)

#endif
