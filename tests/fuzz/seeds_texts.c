/* Commands as people and clients send them, options, and JSON lines. */
#include "seeds.h"

#include <stdio.h>

static const char *const LINES[] = {
    "SET a 1\nGET a\nSET a 22\r\nGET a\r\nDEL a b\nGET a\nCOUNT\n",
    "SET \"a key\" v w\nSET \"\\x00\\xfF\\\"\\\\\" z\nGET \"a key\"\nEXISTS \"a key\" x\nKEYS a*\n",
    "SETEX t 100  v\nTTL t\nGET t\nEXPIRE t 1\nPERSIST t\nTTL t\n",
    "PING\nPING  a b \nping \"x\nGET \"\\xg0\"\nGET a b\n\r\n \t \nQUIT\nSET a 2\n",
    "POST / HTTP/1.1\r\nHost: x\r\n\r\n",
    "WAIT 1 10\nWAIT x 1\nHELP get\nHELP\nINFO\nPEERS\nPING",
    "GET \"\\x4\nGET \"\\\nGET \"\nGET \"\\x\n",
    "RPUSH 'a b' '' 'it\\'s' it's\nSADD s \"'a'\"\nSMEMBERS s\nGET 'a'b\nGET '\\\nSET k 'v'\n",
    "SET k v\nBACKUP\nGET k\n",
    "RESTORE\nSIMPLEKV",
    "INCR n\nINCRBY n 5\nAPPEND k x\nSTRLEN k\nSETRANGE k 4000 x\nMGET k k k n\nMSET a 1 b 2\n",
    "SETRANGE a 4090 x\nSETRANGE b 4090 x\nLCS a b\nLCS a b IDX\n",
    "SETBIT a 7 1\nBITFIELD a GET i5 3 SET u4 #2 7\nBITOP NOT a a\n",
    "SCAN 0\nSCAN 0 MATCH a* COUNT 2\nRANDOMKEY\nTYPE a\nFLUSHALL\nDBSIZE\n",
    "HSET h f 1 g \"\"\nHINCRBY h f 2\nHGETALL h\nHRANDFIELD h -3\nHSCAN h 0\nHDEL h f g\n",
};

/* On a node with a password. */
static const char LOGIN[] = "GET a\nPING\nAUTH wrong\nAUTH \"a long enough password\"\nSET a "
                            "1\nACL WHOAMI\nRESET\nGET a\n";

/* A line for each command; each becomes an array of its words. */
static const char *const COMMANDS[] = {
    "SET a 1\nGET a\nDEL a\nMSET a 1 b 2\nMGET a b c\nINCR a\nINCRBYFLOAT a 1.5\nAPPEND a x\n",
    "HELLO 3\nSET a 1 EX 100 GET\nGET a\nGET none\nTTL a\nEXPIRE a 10 NX\nGETEX a PERSIST\nTYPE "
    "a\n",
    "MULTI\nSET a 1\nINCR a\nGET a\nEXEC\nMULTI\nNOSUCH\nEXEC\nMULTI\nDISCARD\n",
    "WATCH a\nSET a 1\nMULTI\nGET a\nEXEC\nUNWATCH\nEXEC\n",
    "HELLO 3\nHSET h f 1 g 2\nHINCRBYFLOAT h f 0.5\nHMGET h f x\nHGETALL h\nHRANDFIELD h 9 "
    "WITHVALUES\nHDEL h f\n",
    "SETRANGE a 100 x\nGETRANGE a 0 -1\nSTRLEN a\nSCAN 0 MATCH a* COUNT 10\nKEYS "
    "*\nDBSIZE\nRANDOMKEY\n",
    "COMMAND COUNT\nCOMMAND INFO get\nCOMMAND DOCS set\nCOMMAND GETKEYS set a b\nCOMMAND LIST\n",
    "CLIENT ID\nCLIENT SETNAME x\nCLIENT GETNAME\nCLIENT LIST\nCLIENT REPLY SKIP\nPING\nCLIENT "
    "INFO\n",
    "CONFIG GET *\nINFO\nSLOWLOG GET\nLATENCY LATEST\nMEMORY USAGE a\nLOLWUT\nTIME\nROLE\nECHO x\n",
    "PING x\nHELLO 2 SETNAME me\nRESET\nSELECT 0\nSELECT 1\nWAIT 1 10\nWAITAOF 0 0 10\nQUIT\n",
    "HELLO 3\nHELP\nPEERS\nINFO server\nOBJECT HELP\nDEBUG SLEEP 0\nFLUSHALL\nDBSIZE\n",
    "SETEX a 10 v\nPSETEX b 10 v\nSETNX a w\nGETSET a x\nGETDEL a\nMSETNX a 1 c 2\nDECR n\nUNLINK "
    "a b\n",
    "SETBIT a 9 1\nGETBIT a 9\nBITCOUNT a 0 -1 BIT\nBITPOS a 1 1 3 BYTE\n",
    "SET a xyz\nBITOP XOR c a b\nBITOP NOT c a\nBITOP AND a a c a\n",
    "BITFIELD a OVERFLOW SAT INCRBY i5 #3 9 GET u63 1 SET u8 0 -1\n",
    "BITFIELD_RO a GET i64 7\nBITFIELD a OVERFLOW FAIL SET i2 1 9\n",
    "MSET a ohmytext b mynewtext\nLCS a b\nLCS a b LEN\n",
    "MSET a ohmytext b mynewtext\nLCS a b IDX MINMATCHLEN 2 WITHMATCHLEN\n",
    "RENAME a b\nCOPY a b\nTOUCH a\nEXISTS a a\nEXPIRETIME a\nPEXPIREAT a 1\nPTTL a\nPERSIST a\n",
};

static const char *const RESP_AND_INLINE[] = {
    "PING\r\n*1\r\n$4\r\nPING\r\nSET a \"b\\x41\\n\" \r\nGET 'a' \r\n",
    "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$12\r\nvalue\r\nvalue\r\n*2\r\n$3\r\nGET\r\n$1\r\na\r\n",
    "*0\r\n*-1\r\n\r\n*1\r\n$0\r\n\r\n*2\r\n$3\r\nGET\r\n$-1\r\n",
    "\t \t \tSET a b EX 1\nGET a\n",
    "SET / HTTP/1.1\r\nHost: a\r\n",
    "*1048577\r\n$1\r\n",
    "*2\r\n$3\r\nGET\r\n$536870913\r\n",
    "*1\r\n:4\r\nPING\r\n",
    "set a 'x\\'y' \"unbalanced\r\n",
};

/* Texts that end with NUL, as fuzz_options.c takes them. */
#define TEXTS(literal)                                                                             \
    {                                                                                              \
        (const uint8_t *)(literal), sizeof(literal)                                                \
    }
static const struct bytes OPTIONS[] = {
    TEXTS(
        "port = 8080\nname=a\n; comment\n[simple-kv]\npeers = a:1,\n  b:2, [::1]:3\n\0--fsync\0no"),
    TEXTS(
        "\xef\xbb\xbf# x\nack-timeout: 5s ; y\nmax-value = 64KiB\n\0KV_PORT=1\0--max-memory=1GiB"),
    TEXTS("[other]\nport=1\n\0--prot=1\0--help"),
    TEXTS("\0--peers\0h:1,h:2\0--bind=[::1]\0--advertise=[fe80::1]:8080\0--min-acks\0002"),
    TEXTS(
        "\0--data-dir=/d\0--segment-size=64KiB\0--snapshot-percent=10\0--backup-dir=/b\0--salvage"),
    TEXTS("\0--check\0x\0--repair-tail\0--log-level=debug\0--log-format\0json\0KV_KEYS_LIMIT=9"),
    TEXTS("\0--healthcheck\0--port=0\0--export\0--import\0"
          "1d\0"
          "18446744073709551615\0"
          "3600000ms\0"
          "16TiB"),
};

static const char *const REDIS_CONFS[] = {
    "# x\nbind 127.0.0.1 -::1\nport 6380\nrequirepass \"a \\\"b\\x41\"\nsave 60 1\ndir '/srv/my "
    "redis'\n",
    "\xef\xbb\xbfmaxmemory 256mb\r\nmaxmemory-policy allkeys-lru\r\nappendonly yes\r\nappendfsync "
    "always\r\n",
    "port 0\ntls-port 6379\ntls-cert-file a\ntls-key-file b\ntls-ca-cert-file c\ntls-auth-clients "
    "no\n",
    "user default on nopass ~* &* +@all\nprotected-mode no\nsave \"\"\nio-threads 2\nloglevel "
    "notice\nhz 10\n",
};

/* A password file, NUL, and a users file. */
#define DIGEST "0123456789abcdef0123456789ABCDEF0123456789abcdef0123456789abcdef"
static const struct bytes ACCESS[] = {
    TEXTS("a long enough password\nnone\n\0# x\nbob read " DIGEST " b: c:\n eve  admin\t" DIGEST),
    TEXTS("none\r\n\0bob write 12\n"),
    TEXTS("a long enough password\n\0bob reed " DIGEST "\n"),
    TEXTS("short"),
};

static const char *const RULES[] = {
    "on >secret ~a:* %R~b:[0-9]? %W~c &news.* +@read -get +config|get +select|1",
    "on nopass allkeys allchannels +@all -@dangerous +info -debug -cluster|nodes",
    "%RW~* ~a (+get ~b) ( +publish &c ) clearselectors (+set %W~\\*) skip-sanitize-payload",
    ">a <a reset resetkeys resetchannels nocommands alldbs (+get",
};

static const char *const JSON[] = {
    "{\"key\":\"a\",\"value\":\"\"}\n{\"key\":\"b\",\"value\":\"\\u0000 \\\" \\\\ \\n\"}\n",
    "{\"key_base64\":\"/w==\",\"value_base64\":\"gA==\"}\n\n \t\n",
    "{\"key\":\"c\",\"value\":\"x\",\"expires_ms\":9999999999999}\n",
    "{\"key\":\"a\",\"value\":\"x\",\"expires_ms\":1}\n{\"key\":2}\n",
    "{\"key\":\"\\ud83d\\ude00\",\"value\":\"\xc3\xa9\"}\r\n{\"key\":1}\n",
    "{\"key\":\"a\",\"key\":\"b\",\"value\":\"x\"}\n",
};

#define COUNT_OF(array) (sizeof(array) / sizeof *(array))

/* As Redis logs them. The last ones end too early. */
static const char *const LOGGED[] = {
    "SELECT 0\nMULTI\nSET a 1 IFEQ 0 PXAT 5\nDEL b\nEXEC\n",
    "XADD s NOMKSTREAM KEEPREF MAXLEN = 12 LIMIT 5 1-1 f v\nXTRIM s MINID ~ 5 KEEPREF\n",
    "HSETEX h KEEPTTL FIELDS 1 f 1.5\nHSETEX h PXAT 5 FIELDS 1 f v\n",
    "SET a 1 IFEQ\nXTRIM s LIMIT\nXADD s MAXLEN ~\nHSETEX h FIELDS\n"};

/* An array of bulk strings for each line. */
static struct bytes arrays_of(const char *lines, char *out, size_t room)
{
    size_t used = 0;
    while (*lines != 0) {
        char words[512];
        int used_words = 0;
        unsigned count = 0;
        for (; *lines != '\n'; lines += *lines == ' ') {
            size_t size = strcspn(lines, " \n");
            used_words += snprintf(words + used_words, sizeof words - (size_t)used_words,
                                   "$%zu\r\n%.*s\r\n", size, (int)size, lines);
            lines += size;
            count++;
        }
        used += (size_t)snprintf(out + used, room - used, "*%u\r\n%s", count, words);
        lines++;
    }
    return bytes_of(out, used);
}

/* One for each choice of fuzz_upstream.c. */
static const char *const REPLIES[] = {
    "+OK\r\n-ERR no\r\n:-12\r\n$3\r\nabc\r\n$-1\r\n_\r\n=7\r\ntxt:abc\r\n>1\r\n+pushed\r\n",
    "*2\r\n%1\r\n+a\r\n*1\r\n:1\r\n*-1\r\n",
    ("$92\r\nredis_mode:cluster\r\nmaxmemory:99\r\nused_memory:9\r\ncmdstat_set:calls=3\r\n"
     "db0:keys=2,expires=1\r\n\r\n"),
    "*2\r\n$10\r\n1700000000\r\n$3\r\n500\r\n",
    "*2\r\n$2\r\n17\r\n*0\r\n",
    "$46\r\n7 9 5 \na a1 6379 \nb b1 6379 \n\n0 8192 1 16384 \n\r\n"};

void seeds_of_texts(void)
{
    char arrays[4096];
    for (size_t i = 0; i < COUNT_OF(LINES); i++) {
        for (uint8_t choices = 0; choices < 3; choices++)
            seeds_write("session_line", choices, bytes_text(LINES[i]));
    }
    seeds_write("session_line", 8, bytes_text(LOGIN));
    seeds_write("session_resp", 8,
                bytes_text("*2\r\n$4\r\nAUTH\r\n$22\r\na long enough password\r\nGET a\r\n"));
    for (size_t i = 0; i < COUNT_OF(COMMANDS); i++) {
        struct bytes bytes = arrays_of(COMMANDS[i], arrays, sizeof arrays);
        for (uint8_t choices = 0; choices < 3; choices++)
            seeds_write("session_resp", choices, bytes);
        seeds_write("resp", (uint8_t)(i % 4), bytes);
    }
    for (size_t i = 0; i < COUNT_OF(RESP_AND_INLINE); i++) {
        seeds_write("session_resp", 0, bytes_text(RESP_AND_INLINE[i]));
        seeds_write("session_resp", 16, bytes_text(RESP_AND_INLINE[i]));
        seeds_write("resp", (uint8_t)(2 + i % 2), bytes_text(RESP_AND_INLINE[i]));
    }
    for (size_t i = 0; i < COUNT_OF(LOGGED); i++)
        seeds_write("aof", 0, arrays_of(LOGGED[i], arrays, sizeof arrays));
    seeds_write("aof", 1, bytes_text("#TS:1700000000\r\n*1\r\n$5\r\nMULTI\r\n"));
    for (size_t i = 0; i < COUNT_OF(OPTIONS); i++)
        seeds_write("options", 1, OPTIONS[i]);
    for (size_t i = 0; i < COUNT_OF(REDIS_CONFS); i++)
        seeds_write("options", 2, bytes_text(REDIS_CONFS[i]));
    for (size_t i = 0; i < COUNT_OF(ACCESS); i++)
        seeds_write("access", (uint8_t)(i % 2), ACCESS[i]);
    for (size_t i = 0; i < COUNT_OF(RULES); i++)
        seeds_write("rules", (uint8_t)i, bytes_text(RULES[i]));
    for (size_t i = 0; i < COUNT_OF(JSON); i++)
        seeds_write("exchange", 0, bytes_text(JSON[i]));
    for (size_t i = 0; i < COUNT_OF(REPLIES); i++)
        seeds_write("upstream", (uint8_t)i, bytes_text(REPLIES[i]));
}
