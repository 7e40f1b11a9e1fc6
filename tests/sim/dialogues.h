/* --mode failover: clients that keep their connections while leaders come and go. A *dialogue* is one whole connection.
 *
 * Each dialogue appends numbers to a key of its own, its *diary*. So it knows its replies when it sends its commands, and the
 * checker needs nothing of the nodes' receipts. In other modes, the functions that others call do nothing. */
#ifndef DIALOGUES_H
#define DIALOGUES_H

#include "leader_internal.h"

#include "kv/gateway/gateway.h"

#define GATEWAYS       2u
#define SEATS          3u /* dialogues at a time, of a node or a gateway */
#define GATEWAY_SEAT   (SEATS * SIM_NODES_MAX) /* the first one */
#define ALL_SEATS      (GATEWAY_SEAT + SEATS * GATEWAYS)
#define DIALOGUES_MAX  8000u
#define ITEMS_MAX      8000u /* jobs, messages, and commands outside the log, each */
#define DIARIES        2u /* in databases 0 and 2 */
#define FAILOVER_SEEDS 50u /* of so many seeds, the first ones tell the stories */
#define ASK_BIT(of)    (1u << ASK_##of)
#define ALL_ASKS       ((1u << ASK_KINDS) - 1)

enum ask {
    ASK_WRITE,
    ASK_READ,
    ASK_TRANSACTION,
    ASK_SCRIPT, /* by its digest, if the dialogue has one */
    ASK_PUSH,
    ASK_POP,
    ASK_PUBLISH,
    ASK_STATE, /* shows it */
    ASK_SELECT, /* these change the state, up to ASK_LOGIN */
    ASK_NAME,
    ASK_PROTOCOL,
    ASK_LOAD,
    ASK_SILENCE, /* CLIENT REPLY OFF, or ON again */
    ASK_SUBSCRIBE,
    ASK_LOGIN,
    ASK_SKIP,
    ASK_USER, /* receipts do not keep the replies of ACL */
    ASK_WATCH,
    ASK_WAIT,
    ASK_OUTSIDE, /* a command that acts outside the log */
    ASK_KILL, /* these three harm another dialogue */
    ASK_DELETE_USER,
    ASK_CHANGE_PASSWORD,
    ASK_LONG_ECHO,
    ASK_LONG_VALUE,
    ASK_FOLLOW, /* only in a story: XREAD with $, and … */
    ASK_FEED, /* … the one XADD */
    ASK_KINDS
};

/* What the checker does with a reply. */
enum awaited_kind {
    AWAITS_TEXT, /* compares it. The others accept any reply but an error, and then do more */
    AWAITS_ANY,
    AWAITS_ID,
    AWAITS_DIGEST,
    AWAITS_PUSH,
    AWAITS_POP,
    AWAITS_PUBLISH,
    AWAITS_SUBSCRIBE,
    AWAITS_LOGIN,
    AWAITS_ACKS,
    AWAITS_END, /* of another dialogue */
    AWAITS_PASSWORD,
    AWAITS_PRICE /* subject: 1 = the dialogue caches it */
};

/* What a dialogue has sent since its last command that gets a reply. */
struct sent_commands {
    uint64_t first_ms; /* 0 = nothing */
    bool has_unseen_write; /* the dialogue would not see its error */
    bool is_refusable, publishes, names_diary; /* the last command */
};

/* Why a leader refuses writes. It refuses PUBLISH only if a disk cannot even keep the position of a bypass. */
enum refusing { REFUSING_DISK, REFUSING_CLOCK, REFUSING_BYPASS, REFUSING_KINDS };

/* A node as it was at the end of its last turn. */
struct refuser {
    bool leads, refuses[REFUSING_KINDS];
};

/* A *beat* is a value of dialogues.beat: beats order what the clients do and see. */
struct awaited_reply {
    enum awaited_kind kind;
    uint32_t subject; /* a job, a message, a dialogue, or a number of jobs or of nodes */
    uint32_t beat, timeout_ms;
    uint64_t sent_ms, hash;
    struct sent_commands sent;
    size_t written[DIARIES]; /* bytes that the reply confirms */
    char text[32]; /* the beginning of the reply */
};

struct diary {
    struct buffer text; /* numbers. Each ends with ',', or with '+' if its request has more */
    size_t confirmed, most; /* bytes */
};

struct dialogue {
    uint32_t number, seat;
    struct session session; /* at a node, … */
    struct gateway_client client; /* … or at a gateway */
    bool is_open, woken;
    bool must_stay; /* a story demands that it outlives the leader */
    struct resume_counts counted; /* by its entrance, when it began */
    struct buffer unsent, unread, arrived; /* unread: in the socket */
    struct buffer awaited; /* a queue of struct awaited_reply */
    uint64_t next_ms;
    uint64_t reads_ms; /* until then, it reads nothing */
    uint64_t left_ms; /* it has closed its side, and its entrance reads that then; 0 = it has not */
    uint32_t answers;
    struct sent_commands sent;
    uint64_t unanswered_ms; /* once it is closed: when it sent its first command without a reply */
    unsigned trouble; /* EXCUSE_BIT: why a write may have failed without the dialogue seeing it */
    uint32_t ended; /* leader_run.elections when it left or was closed; 0 = neither */

    /* as one Redis would have it after all that the dialogue has sent */
    struct diary diaries[DIARIES];
    uint32_t entries, diary, name;
    bool speaks_3, is_silent, subscribes, has_user, tracks;
    bool watches, has_changed; /* the diary, since its WATCH */
    uint32_t watched;

    /* what it has learnt */
    uint64_t id;
    char digest[41];
    bool is_logged_in;
    uint32_t jobs_pushed, jobs_taken, pops_open;
    uint32_t subscribe_beat, subscribed_beat; /* when it asked; when it got the reply */
    uint32_t first_unheard;
    bool has_price;
    uint64_t price; /* in its cache */
    uint8_t heard[ITEMS_MAX / 8];

    /* what others have done to it */
    bool is_victim;
    uint32_t doomed_beat; /* nothing that it sends later may run; 0 = never */
    uint64_t password_term; /* no later term may take it; 0 = any may */
};

struct queued_job {
    uint32_t consumer;
    bool is_pushed, is_taken;
};

struct published {
    uint32_t publisher, sent_beat;
    uint32_t known_beat; /* when a client first knew that it is published; 0 = none does */
};

struct dialogues {
    struct dialogue *all[DIALOGUES_MAX]; /* owned; from 1 */
    struct dialogue *seats[ALL_SEATS]; /* NULL = free */
    uint64_t vacant_ms[ALL_SEATS]; /* until then */
    struct queued_job jobs[ITEMS_MAX];
    struct published messages[ITEMS_MAX];
    bool has_acted[ITEMS_MAX]; /* the commands outside the log */
    uint32_t count, job_count, message_count, outside_count, logins, beat;
    uint32_t asks; /* bits of enum ask: what dialogues draw. 0 = they only finish */
    uint64_t price; /* the greatest that a dialogue has seen: caches.c */
    uint32_t think_ms, pipeline;
    uint32_t pop_ms; /* the timeout of the next BRPOP; 0 = drawn */
    uint32_t acks_most; /* that the next WAIT may count */
    bool loses_memos; /* the leader has no room for the memos of their writes */
    bool is_tame; /* no dialogue begins, leaves or stalls by chance, or splits a transaction */
    bool floods; /* the next long input is more than an entrance keeps */
    bool holds_back; /* only a story sends */
    struct dialogue *victim; /* of the next request; NULL = drawn */
    uint64_t refusing_ms[REFUSING_KINDS]; /* when a leader last refused writes; 0 = never */
    uint64_t scarce_ms; /* when a node last lacked memory; 0 = never */
    struct refuser refusers[SIM_NODES_MAX];
    bool has_dead_leader; /* and no successor yet */
    uint64_t
        replaced_ms[2]; /* when the last two dead leaders got successors, the later one first */
    struct sim_gateway *gateways; /* owned */
};

static inline struct dialogues *dialogues_of(const struct sim *s)
{
    return s->leader != nullptr ? s->leader->dialogues : nullptr;
}

/* NULL = the dialogue is at a gateway. */
static inline struct sim_node *dialogue_node(struct sim *s, const struct dialogue *d)
{
    return d->seat < GATEWAY_SEAT ? &s->nodes[d->seat / SEATS] : nullptr;
}

static inline uint32_t seat_gateway(uint32_t seat)
{
    return (seat - GATEWAY_SEAT) / SEATS;
}

static inline size_t dialogue_awaits(const struct dialogue *d)
{
    return buffer_size(&d->awaited) / sizeof(struct awaited_reply);
}

/* dialogues.c */
void dialogues_open(struct sim *s);
/* Closes all connections, and ends the gateways. */
void dialogues_close(struct sim *s);
void dialogues_free(struct sim *s);
/* Lets the dialogues and gateways act that are due. Returns when the next one is. */
uint64_t dialogues_step(struct sim *s);
/* Returns false if the session is neither a dialogue's nor a gateway's. Otherwise does for it what the server does. */
bool dialogues_reply(struct sim *s, struct sim_node *n, struct session *session);
void dialogues_turn(struct sim *s, struct sim_node *n);
void dialogues_begin_stop(struct sim *s, const struct sim_node *n);
void dialogues_stopped(struct sim *s, const struct sim_node *n);
/* Returns NULL if the seat's node or gateway does not run. Closes the last dialogue of the seat. */
struct dialogue *dialogue_begin(struct sim *s, uint32_t seat);
/* Sends so many bytes of d->unsent, as far as the entrance takes them. */
void dialogue_send(struct sim *s, struct dialogue *d, size_t size);
/* The client closes its side. Its entrance reads that after ms. */
void dialogue_leave(struct sim *s, struct dialogue *d, uint32_t ms);
void dialogue_close(struct sim *s, struct dialogue *d);
/* For gateways.c: takes the output of a dialogue, and lets it read. */
void dialogue_serve(struct sim *s, struct dialogue *d);

/* dialogue_requests.c */
/* Appends a request to d->unsent. If it is not possible just now, a simpler one. */
void dialogue_ask(struct sim *s, struct dialogue *d, enum ask ask);
/* Appends commands of a story, parted by ';'. reply: to the last one. The others, and NULL, accept all but errors and numbers. */
void dialogue_say(struct sim *s, struct dialogue *d, const char *commands, const char *reply);
enum ask dialogue_draw(struct sim *s, uint32_t asks);

/* dialogue_checks.c */
/* Checks the replies in d->arrived. Returns false if the client gives up after an error. */
bool dialogue_check_replies(struct sim *s, struct dialogue *d);
/* Call it before a leader runs a command. */
void dialogues_check_run(struct sim *s, const struct command_call *call);
/* Once the nodes have converged: checks diaries and queues. */
void dialogues_audit(struct sim *s, struct sim_node *n);

/* caches.c */
void caches_note_price(struct sim *s, struct dialogue *d, uint64_t price, bool keeps);
void caches_invalidate(struct sim *s, struct dialogue *d, bool drops_all);
/* Call it when the dialogue has read all that has arrived. */
void caches_check_cut(struct sim *s, const struct dialogue *d);
/* Waits until no open dialogue caches an old price. */
void caches_await_fresh(struct sim *s);

/* dialogue_excuses.c */
/* Call it after each turn of a node. */
void dialogues_note_trouble(struct sim *s, const struct sim_node *n);
/* Returns why a write may have failed since then: bits of enum excuse. */
unsigned dialogues_trouble_since(const struct dialogues *all, uint64_t ms);
/* Returns the excuses for a wrong reply. error: empty = the reply has none. */
unsigned dialogue_excuses(const struct sim *s, const struct dialogue *d,
                          const struct awaited_reply *a, struct bytes error);
/* Call it when the dialogue closes, while it still has its awaited replies. */
void dialogue_note_unanswered(struct dialogues *all, struct dialogue *d);
/* True if rule 15 has closed the dialogue, and two leaders have really died with one of its requests. */
bool dialogue_has_lost_two_leaders(const struct dialogues *all, const struct dialogue *d);
/* True if rule 16 has closed a tracker that got a push while one of its writes without a reply was under way. */
bool dialogue_has_push_in_silence(const struct dialogue *d);

/* memo_stories.c */
#define MEMO_SEED 44u /* of FAILOVER_SEEDS: its first story */
/* Returns NULL behind the last one. */
const struct operator_story *memo_story_at(uint64_t place);

/* gateways.c */
void gateways_open(struct sim *s);
void gateways_close(struct sim *s);
uint64_t gateways_step(struct sim *s);
bool gateways_reply(struct sim *s, struct sim_node *n, struct session *session);
void gateways_begin_stop(struct sim *s, const struct sim_node *n);
void gateways_stopped(struct sim *s, const struct sim_node *n);
/* NULL if it does not run just now. */
struct gateway *gateways_awake(const struct sim *s, uint32_t index);
struct moment gateways_now(const struct sim *s);
void gateways_turn(struct sim *s, uint32_t index);
/* The gateway hears nothing of the node for so long. */
void gateways_deafen(struct sim *s, uint32_t index, const struct sim_node *n, uint32_t ms);
/* These lines break, and what is on its way is lost. */
void gateways_break(struct sim *s, uint32_t index, const struct sim_node *n);
/* Nothing passes between the two for so long. */
void gateways_cut(struct sim *s, uint32_t index, const struct sim_node *n, uint32_t ms);
/* The gateway loses its leader after its next bytes, which arrive so much later. */
void gateways_strand(struct sim *s, uint32_t index, uint32_t ms);
/* Returns the follower that relays the gateway, or NULL. */
struct sim_node *gateways_relay(const struct sim *s, uint32_t index);
void gateways_strike(struct sim *s);
void gateways_heal(struct sim *s);

/* watch_stories.c */
#define WATCH_SEED 47u /* of FAILOVER_SEEDS: its first story */
/* Returns NULL behind the last one. */
const struct operator_story *watch_story_at(uint64_t place);

/* failover_stories.c */
/* Returns NULL behind the last one. */
const struct operator_story *failover_story_at(uint64_t place);
/* A fault for the runs without a story. */
void failover_strike(struct sim *s);
/* After the faults: each open dialogue must get all its replies and messages, and each entrance must take a new one. */
void failover_end(struct sim *s);

#endif
