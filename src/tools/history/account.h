/* Tells the user on standard error what a search has chosen, or why it has not. */
#ifndef KV_TOOLS_HISTORY_ACCOUNT_H
#define KV_TOOLS_HISTORY_ACCOUNT_H

#include "search.h"

/* Prints the moment of the best state, and all warnings about it. */
void account_of_choice(const struct search *s, const struct shard_search *shard);

/* Says how early the best state ends, and why. */
void account_of_early_end(const struct search *s, const struct shard_search *shard);

/* For search_was_apart(): says what the best state may lack, and where to get it. */
void account_of_absence(const struct search *s, const struct shard_search *shard);

/* For a recovery point with `left_out`: says how early the best state is. */
void account_of_left_out(const struct search *s, const struct shard_search *shard);

/* For an offer with `is_guess`: says that the best state may be of another time. */
void account_of_guess(const struct shard_search *shard);

/* For VERDICT_NONE: prints the histories, and writes which moment they lack. */
void account_of_lack(const struct search *s, const struct shard_search *shard,
                     char reason[RECALL_REASON_BYTES]);

/* For the other refusals: prints each end with its keys and the command that picks it, and writes the reason. Loads each end
 * for that, and returns like chain_load(). */
int account_of_fork(struct search *s, const struct shard_search *shard,
                    char reason[RECALL_REASON_BYTES]);

/* Prints a command in one line, after `indent`. It takes the history of only this chain, or of its node. */
void account_command(const struct search *s, const char *indent, const struct chain *c,
                     struct recall_command command);

#endif
