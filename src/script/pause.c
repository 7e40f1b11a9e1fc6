/* Pauses a script that runs long, and lets its client wait. */
#include "script_internal.h"

#include "fiber.h"
#include "kv/base/check.h"
#include "kv/data/libraries.h"
#include "kv/data/replica.h"

/* Instructions between two looks at the clock: less than a millisecond. */
#define INSTRUCTIONS_PER_CHECK 100000

/* Before --script-timeout, a script pauses this often, so that the links stay open. */
#define SLICE_US 250000u

/* So long do INSTRUCTIONS_PER_CHECK count on a host without a clock. */
#define ASSUMED_CHECK_US 250u

/* --- the client ------------------------------------------------------------------------------ */

void pause_free_job(struct script_job *j)
{
    buffer_close(&j->text);
    buffer_close(&j->words);
    allocator_free(j->text.allocator, j);
}

static struct script_job *pause_job_of(const struct job *j)
{
    return container_of(j, struct script_job, job);
}

static void pause_step_job(struct job *j, struct session *s, struct moment now)
{
    j->done = pause_job_of(j)->scripts == nullptr;
    if (j->done)
        job_answer(s, now);
}

static void pause_answer_job(const struct job *j, struct reply *reply)
{
    const struct script_job *script = pause_job_of(j);
    buffer_append(reply->out, buffer_bytes(&script->text));
    if (buffer_failed(&script->text))
        reply->out->failed = true;
}

/* If the client goes, a script that has written must still complete. */
static void pause_close_job(struct job *j, struct session *)
{
    struct script_job *script = pause_job_of(j);
    script->session = nullptr;
    if (script->scripts == nullptr)
        pause_free_job(script);
    else if (!script->scripts->run.wrote)
        script->scripts->run.ended_by = "Script ended: its client has gone";
}

static const struct job_kind PAUSE_JOB = {
    .step = pause_step_job, .answer = pause_answer_job, .close = pause_close_job};

/* --- time ------------------------------------------------------------------------------------ */

/* Lets the client wait for the script. False when out of memory. */
static bool pause_begin_job(struct scripts *s)
{
    struct script_run *run = &s->run;
    struct session *session = run->call->session;
    struct script_job *j = allocator_zalloc(s->allocator, sizeof *j);
    if (j == nullptr)
        return false;
    j->session = session;
    j->scripts = s;
    buffer_init(&j->text, s->allocator);
    buffer_init(&j->words, s->allocator);
    for (size_t i = 0; (run->how & SCRIPT_FUNCTION) != 0 && i < run->call->word_count; i++)
        library_list_add(&j->words, run->call->words[i]);
    reply_init(&j->reply, &j->text, run->reply->form);
    j->reply.counts = run->reply->counts;
    job_begin(session, &j->job, &PAUSE_JOB);
    run->job = j;
    run->reply = &j->reply;
    run->call = nullptr;
    run->session.caller = nullptr;
    s->clients->script_session = &run->session;
    return true;
}

/* From now on, other clients get BUSY instead of waiting. */
static void pause_note_late(struct scripts *s)
{
    char theirs[64] = "", ours[64];
    if (s->run.job->session != nullptr)
        session_addresses(s->run.job->session, theirs, ours, sizeof ours);
    notice_add(
        &s->clients->replica->notices, NOTICE_WARN,
        "the script %s of the client %s runs for longer than %llu ms (--script-timeout); "
        "other clients get BUSY until it ends. SCRIPT KILL ends it if it has written nothing",
        s->run.sha, theirs, (unsigned long long)s->clients->replica->config.script_timeout_ms);
    s->clients->script_is_late = true;
}

static void pause_if_due(struct scripts *s)
{
    struct script_run *run = &s->run;
    const struct node_host *host = &s->clients->host;
    uint64_t limit_us = s->clients->replica->config.script_timeout_ms * 1000;
    if (host->monotonic_us == nullptr || limit_us == 0)
        return;
    uint64_t now_us = host->monotonic_us(host->owner);
    if (run->begin_us == 0)
        run->begin_us = run->slice_us = now_us;
    bool late = now_us - run->begin_us >= limit_us;
    /* EXEC cannot pause. If the script has written, it must not end either: half of it would stay. */
    if (run->in_exec && late && !run->wrote)
        run->ended_by = "Script ended: within MULTI, it must end before --script-timeout";
    if (run->in_exec || (!late && now_us - run->slice_us < SLICE_US) ||
        (run->job == nullptr && !pause_begin_job(s)))
        return;
    if (late && !s->clients->script_is_late)
        pause_note_late(s);
    run->slice_us = now_us;
    const struct command *running = s->clients->running;
    fiber_pause(s->fiber);
    s->clients->running = running;
}

static void pause_on_count(lua_State *lua, lua_Debug *)
{
    lua_sethook(lua, pause_on_count, LUA_MASKCOUNT, INSTRUCTIONS_PER_CHECK);
    pause_check(lua);
}

void pause_check_regularly(lua_State *lua)
{
    lua_sethook(lua, pause_on_count, LUA_MASKCOUNT, INSTRUCTIONS_PER_CHECK);
}

void pause_check_soon(lua_State *lua)
{
    if (lua_gethookmask(lua) == LUA_MASKCOUNT)
        lua_sethook(lua, pause_on_count, LUA_MASKCOUNT, 1);
}

/* A library cannot pause while it loads. A stop of the whole process uses only a part of its time. */
static void pause_check_load(lua_State *lua)
{
    struct script_load *load = &scripts_of(lua)->load;
    const struct node_host *host = &scripts_of(lua)->clients->host;
    uint64_t now_us = host->monotonic_us == nullptr ? load->checked_us + ASSUMED_CHECK_US
                                                    : host->monotonic_us(host->owner);
    uint64_t used_us = load->checked_us == 0 ? 0 : now_us - load->checked_us;
    used_us = used_us < SLICE_US ? used_us : SLICE_US;
    if (used_us >= load->left_us)
        errors_raise(lua, "FUNCTION LOAD timeout");
    load->left_us -= used_us;
    load->checked_us = now_us;
}

void pause_check(lua_State *lua)
{
    struct scripts *s = scripts_of(lua);
    struct script_run *run = &s->run;
    if (s->load.is_running) {
        pause_check_load(lua);
        return;
    }
    if (run->ended_by == nullptr)
        pause_if_due(s);
    if (run->ended_by == nullptr)
        return;
    /* From now on, each line raises the error again: the script cannot catch it and go on. */
    lua_sethook(lua, pause_on_count, LUA_MASKLINE, 0);
    errors_raise(lua, run->ended_by);
}
