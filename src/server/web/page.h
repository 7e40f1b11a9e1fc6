/* The status page: the whole cluster as this node sees it, as one HTML file without external parts.
 *
 * page.html contains everything that does not change. The node fills in the rest, so the page also
 * works without JavaScript. The script in it only loads the page again and shows what has changed. */
#ifndef KV_SERVER_WEB_PAGE_H
#define KV_SERVER_WEB_PAGE_H

#include "kv/server/loop.h"

/* The value of the header Content-Security-Policy, with its NUL. */
#define PAGE_POLICY_BYTES 256u

/* Appends the page. It contains no keys or values, so every user may see it. */
void page_print(struct buffer *out, struct loop *l);

/* Writes a policy that allows only the page's own style and script, by their hashes. */
void page_policy(char policy[PAGE_POLICY_BYTES]);

#endif
