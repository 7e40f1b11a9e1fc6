/* The rule for KV_ variables: the node ignores and reports one that it cannot use, unless its name is that of a
 * password or of a strict option, or misspells an option for data or passwords that is not set (options.c). */
#ifndef KV_OPTIONS_VARIABLES_H
#define KV_OPTIONS_VARIABLES_H

/* Copies of the docker-compose.yml of 0.11.0 pass KV_CLIENT_PASSWORD_FILE under this name. A node that ignored it could
 * run without any password. */
#define VARIABLES_CLIENT_FILE "KV_CLIENT_FILE"

#define VARIABLES_TEXT_BYTES 256

enum variables_result {
    VARIABLES_FINE, /* an option, or a variable that other programs have set */
    VARIABLES_IGNORED, /* the node has to warn of it */
    VARIABLES_REFUSED /* the node must not start: the name is that of a password */
};

struct option;

/* True if a wrong value in the option's variable stops the start. */
bool variables_are_strict(const struct option *option);

/* Checks one variable. entry: "NAME=value". text: for the last two results, the reason. */
enum variables_result variables_check(const char *entry, char text[VARIABLES_TEXT_BYTES]);

/* True if the variable is unknown, and its name differs from that of the option only in case and underscores, and in
 * one letter or the order of two adjacent letters. text: then the reason for a refusal. */
bool variables_misspell(const char *entry, const struct option *option,
                        char text[VARIABLES_TEXT_BYTES]);

/* True if a name in lower case, such as "requirepass", is probably that of a password. No message may quote its value. */
bool variables_is_secret(const char *words);

/* True if Kubernetes has set the variable for a service. A service "kv" gives
 * KV_PORT=tcp://10.0.0.1:80, which is not the option --port. */
bool variables_is_service(const char *entry);

#endif
