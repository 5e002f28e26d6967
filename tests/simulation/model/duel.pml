/* Two want the lease of a boot that is over: the machine's new boot, and the leading decider, which
 * takes it away in nobody's name. Each voter promises a ttl to who asks first, and promises again at
 * every repetition. With an even number of voters left, each could keep one half for ever.
 *
 * Checked: whatever was promised before, and in whatever order requests arrive, one of them gets a
 * majority (spin looks for cycles without progress). The network is well: else nobody need win.
 * A step is the time between two requests of one side.
 */

#ifndef VOTERS
#define VOTERS 2        /* those that are left, 2 or 4, of one more */
#endif
#define MAJORITY ((VOTERS + 1) / 2 + 1)
#define TTL 3           /* steps */
#define LATE 1          /* a voter's ttl may end so many steps later than the others' clocks say */

#define FREE 0
#define NEW_BOOT 1
#define NOBODY 2        /* the leader's claim */

byte who[VOTERS];       /* to whom each voter has promised */
byte left[VOTERS];      /* steps for which it keeps that */
byte way;               /* `makes_way_until`: steps for which the leader does not ask */
byte votes[3];
byte under_way;         /* requests of this step that have not arrived, one bit each */
bit rival;              /* a voter told the leader that it supports the new boot */
byte i;

#define EVERY ((1 << VOTERS) - 1)

inline arrive(v, claimant) {
    if
    :: left[v] == 0 || who[v] == claimant ->
        who[v] = claimant;
        if :: left[v] = TTL :: left[v] = TTL + LATE fi;
        votes[claimant]++
    :: else ->
        if :: claimant == NOBODY -> rival = 1 :: else fi
    fi
}

/* The first half are those of the new boot. */
#define ARRIVES(m) :: atomic { \
        (under_way >> (m)) & 1 -> \
        under_way = under_way ^ (1 << (m)); \
        arrive((m) % VOTERS, 1 + (m) / VOTERS) \
    }

init {
    atomic {
        for (i : 0 .. VOTERS - 1) {
            if
            :: who[i] = FREE
            :: who[i] = NEW_BOOT; left[i] = TTL
            :: who[i] = NOBODY; left[i] = TTL
            fi
        }
    }
    do
    :: atomic {
        under_way == 0 ->
        /* One step is over, the next begins. */
        if :: votes[NEW_BOOT] >= MAJORITY || votes[NOBODY] >= MAJORITY -> break :: else fi;
        if :: way > 0 -> way-- :: else fi;
#ifndef BUG_MAKES_NO_WAY
        if :: rival -> way = 2 * TTL :: else fi;
#endif
        for (i : 0 .. VOTERS - 1) {
            if :: left[i] > 0 -> left[i]-- :: else fi;
            if :: left[i] == 0 -> who[i] = FREE :: else fi
        };
        i = 0;
        votes[NEW_BOOT] = 0;
        votes[NOBODY] = 0;
        rival = 0;
        under_way = EVERY | (way == 0 -> EVERY << VOTERS : 0)
    }
    ARRIVES(0) ARRIVES(1) ARRIVES(2) ARRIVES(3)
#if VOTERS == 4
    ARRIVES(4) ARRIVES(5) ARRIVES(6) ARRIVES(7)
#endif
    od;
    do
    :: i = 1 - i;
progress: skip
    od
}
