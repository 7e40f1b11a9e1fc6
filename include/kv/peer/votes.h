/* The state of the election, which election.h explains. The mesh and its links keep it. */
#ifndef KV_PEER_VOTES_H
#define KV_PEER_VOTES_H

#include "kv/data/vector.h"
#include "kv/peer/members.h"

/* Flags of CANDIDATE. */
#define CANDIDATE_ABLE    1u /* it could lead */
#define CANDIDATE_LEADS   2u
#define CANDIDATE_RESIGNS 4u /* it still leads, but runs no more commands */
#define CANDIDATE_BASIS   8u /* only in the frame: a new basis follows */
#define CANDIDATE_SETTLED 16u /* the votes of all nodes that it reaches count */

/* Flags of VOTE. */
#define VOTE_MAY_VOTE  1u /* the node takes part in the election */
#define VOTE_HAS_BASIS 2u /* a crash would not take the candidate's basis from it */
#define VOTE_FOLLOWS   4u /* it hears another node that leads */

/* What a VOTE frame says, except for what comes only with a new vote. */
struct vote_answer {
    uint64_t asked; /* the stamp of the request */
    uint64_t number; /* of the vote; 0 = the node does not vote for this candidate */
    uint64_t kept; /* a crash would not take the candidate's writes up to this stamp from it */
    unsigned flags;
};

/* A candidate, as a voter sees it: in the link from the candidate. */
struct candidacy {
    uint64_t asked; /* the stamp of its last request; 0 = there was none */
    uint64_t window_end; /* with an answer, it runs commands up to this stamp */
    uint64_t written; /* the stamp of its last write */
    unsigned flags;
    struct vector basis; /* empty once this node has it */
    struct vote_answer told; /* the last answer */
    uint64_t told_steps; /* election.steps when it was last checked */
};

/* A voter, as a candidate sees it: in the link to the voter. Times are stamps of the candidate. */
struct vote {
    uint64_t number; /* 0 = it does not vote for this node */
    struct vector vector; /* what it had when it gave the vote; empty once the vote counts */
    uint64_t floor; /* no earlier holder of the vote runs a command with a greater stamp */
    uint64_t came;
    uint64_t counts_since; /* 0 = it does not count yet */
    uint64_t answered; /* the last request that it has answered with this vote, … */
    uint64_t confirmed; /* … and while it had the basis */
    uint64_t kept; /* see struct vote_answer */
    bool may_vote, follows;
    uint64_t asked; /* the last request to it */
    uint64_t basis_told; /* election.basis_number that it was last sent */
};

enum election_stage {
    ELECTION_RUNS,
    ELECTION_RESIGNS, /* this leader stops: it runs no more commands, but still owes replies */
    ELECTION_RETIRED /* this node stops, and only votes */
};

/* Why it would be of no use to wait for an election. */
enum election_hindrance {
    ELECTION_UNHINDERED,
    ELECTION_UNFIT, /* this node may not vote */
    ELECTION_MINORITY,
    ELECTION_CUT_OFF /* other nodes have a leader that this one does not hear */
};

struct election {
    struct member self; /* this node: its name and its addresses */
    const struct member *leader; /* `self`, a member, or NULL */
    struct link *leader_link; /* from the leader; NULL = there is none, or this node leads */
    uint64_t leaderless_mono_ms; /* since when there is no leader, or no hindrance */
    uint64_t changes; /* how often this node has seen a new leader */
    bool due; /* something has happened that election_step() must look at */
    uint64_t steps; /* how many there were */
    uint64_t members_noted; /* members.generation at the last step */

    /* as a voter */
    struct link *chosen; /* from the candidate; NULL = this node votes for itself, or for none */
    uint64_t number; /* of the last vote that it has given */
    uint64_t floor; /* for its next vote */
    struct vote given; /* the vote for `chosen`: its vector and floor, and `came` */

    /* as a candidate */
    struct vote own; /* its vote for itself */
    unsigned flags; /* for CANDIDATE */
    uint32_t voters, reached; /* all nodes; those that could vote for this one. Both include it */
    enum election_hindrance hindrance;
    uint64_t hindrance_mono_ms; /* when it last changed */
    uint64_t warned; /* `changes` + 1 when the log last said that there is no leader */
    uint64_t claimed; /* the last write for whose confirmation a reply waits */
    uint64_t wanted; /* a request with a greater stamp is due */
    uint64_t window_end; /* commands may run before this stamp */
    uint64_t began; /* the stamp at which it began to lead; 0 = it does not lead */
    struct vector basis; /* what it has of the time before `began` */
    uint64_t basis_number; /* changes with the basis */
    bool basis_grows; /* records from before `began` have arrived */
    struct buffer late_entries; /* that it has yet to move: see late_entries.c */
    enum election_stage stage;
    uint64_t stage_mono_ms; /* when the stage began */
    bool hands_over; /* it has led until it retired */
};

#endif
