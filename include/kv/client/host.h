/* What the core needs from the process around it, for INFO and for timing commands. */
#ifndef KV_CLIENT_HOST_H
#define KV_CLIENT_HOST_H

#include "kv/base/bytes.h"
#include "kv/base/histogram.h"
#include "kv/client/problems.h"

#include <stddef.h>
#include <stdint.h>

struct buffer;
struct call_samples;
struct session;
struct waits;

/* State of the periodic backups, for INFO. The server keeps it up to date. */
struct node_periodic {
    bool wanted;
    uint64_t interval_ms;
    uint64_t last_ms; /* start of the last complete one, also of earlier runs, Unix ms; 0 = none */
    uint64_t last_bytes; /* 0 = it is of an earlier run */
    bool last_was_cut_off; /* the node did not reach a majority when it made the last one */
    uint64_t failed;
    char error[64]; /* of the last attempt; "" = success */
};

/* State of the off-site copies, which another program makes. The server keeps it up to date. */
struct node_offsite {
    bool is_on;
    uint64_t last_s; /* start of the last complete copy, Unix time; 0 = none */
};

/* The server's process, for INFO. */
struct node_process {
    uint32_t pid;
    uint16_t port;
    uint64_t resident_bytes;
    uint64_t empty_bytes; /* resident_bytes at the start, before the node had data */
    uint64_t peak_used_bytes; /* the most that clients_used_memory() was at the end of a turn */
    uint64_t system_bytes; /* the memory of the machine */
    uint64_t cpu_user_us, cpu_system_us;
    uint64_t children_user_us, children_system_us; /* of the converters that have ended */
    uint32_t max_files;
    bool stopping;
    bool credentials_invalid; /* a changed password, users or certificate file cannot be used */
    char ignored_settings[512]; /* sentences about settings that have no effect; "" = none */
    uint32_t io_threads; /* I/O threads besides the main one */
    uint64_t certificate_expires_s; /* Unix time; 0 = there is no certificate */
    uint64_t loop_turn_max_us; /* since the start or the last CONFIG RESETSTAT */
    struct histogram turns; /* durations of the turns of the event loop */
    struct histogram requests; /* the same, counted once for each command of a turn */
    /* In the last seconds. p50_us: 50 % of the requests took no longer. */
    uint64_t commands_per_s, forwarded_per_s, p50_us, p99_us;
    uint64_t received_bytes_per_s, sent_bytes_per_s; /* from and to clients */
    char system[128]; /* "Linux 6.1 x86_64" */
    char executable[256];
    const char
        *config_file; /* the redis.conf, or else the file of --config; borrowed; NULL = none */
};

/* For SYNC: takes a backup, and then gives the answer for the client: a dump.rdb after its size, or an error. */
struct node_converter {
    /* Returns NULL with a reason in *why. s: borrowed until close(). */
    void *(*open)(void *owner, struct session *s, const char **why);
    /* write() and read() return a number of bytes, or an error. After -EAGAIN, the server calls job_wake() when it is
     * time to try again. read() returns 0 at the end. */
    int64_t (*write)(void *converter, struct bytes bytes);
    void (*end_input)(void *converter);
    int64_t (*read)(void *converter, uint8_t *at, size_t size);
    void (*close)(void *converter);
};

/* Functions of the server that the core calls. */
struct node_host {
    void *owner;
    void (*process)(void *owner, struct node_process *process);
    void (*problems)(void *owner, problem_fn *take, void *user); /* those with SHOW_STATUS */
    void (*members)(void *owner, struct buffer *out); /* appends the section of INFO */
    uint32_t (*open_files)(void); /* takes time for each connection */
    void (*reset_statistics)(void *owner);
    void (*purge)(void *owner); /* returns free memory to the system */
    uint64_t (*monotonic_us)(void *owner);
    uint64_t (*wall_us)(void *owner); /* Unix time */
    /* Writes the client's and the node's address as "IP:port", with at most `size` bytes each. */
    void (*addresses)(void *owner, const struct session *s, char *theirs, char *ours, size_t size);
    int (*descriptor)(const struct session *s); /* of the client's socket; -1 = it is closed */
    /* True if the client has closed its sending side, also if the node has not read that far. */
    bool (*has_ended)(void *owner, const struct session *s);
    /* True if a client with this IP address is in the node's own network: see --leader-publish. */
    bool (*is_neighbour)(const char *ip);
    /* Fills the bytes with secure random numbers. False if the system has none. */
    bool (*random)(uint8_t *at, size_t size);
    /* Raises the limit of open files for `wanted` clients. Returns how many of them fit. */
    uint32_t (*make_room)(void *owner, uint32_t wanted);
    /* True if the process can allocate so many more bytes, and then has no more memory than the limit. */
    bool (*has_room)(void *owner, uint64_t bytes, uint64_t limit_bytes);
    /* Returns advice on a setting of Redis that CONFIG SET cannot change, or NULL if Redis has no such setting. */
    const char *(*advice)(const char *name, size_t name_bytes);
    /* Returns why such a setting has no effect, if the start accepts this value without a warning. Otherwise NULL. */
    const char *(*no_effect)(struct bytes name, struct bytes value);
    /* Writes the value of a setting that only the options know, with at most `size` bytes. */
    void (*describe)(void *owner, const char *name, char *text, size_t size);
    /* Changes the redis.conf, as options_rewrite() does. */
    bool (*rewrite)(void *owner, const char *const *values, const char *append_only, char *reason,
                    size_t size);
    const struct node_converter *converter;
    struct call_samples *samples; /* borrowed, like the next; NULL = the node keeps none */
    const struct waits *waits;
};

#endif
