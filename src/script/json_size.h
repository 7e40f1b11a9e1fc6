/* Measures the text that cjson.encode would write. */
#ifndef KV_SCRIPT_JSON_SIZE_H
#define KV_SCRIPT_JSON_SIZE_H

#include <lua.h>
#include <stdint.h>

struct json_size {
    lua_State *lua;
    int depth_max; /* cjson's settings */
    uint64_t sparse_ratio, sparse_safe;
    bool is_exact; /* false = assume the longest form of each string and number, which is quick */
    uint64_t bytes_max;
    uint64_t bytes; /* the result */
    uint64_t spare_bytes; /* the most that cjson reserves beyond its text */
};

/* Measures the value on top of the stack, which stays there. False if its text exceeds j->bytes_max or cjson's largest buffer.
 * Raises cjson's error if tables nest too deeply. */
bool json_size_fits(struct json_size *j);

#endif
