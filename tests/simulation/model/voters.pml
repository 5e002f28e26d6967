/* The list of voters changes (shared/holdfast/lease/reconfiguration.py): at most one holder believes.

   Holders ask for any of the three electorates at any time, and voters take their first step at
   any time: nothing rests on the order in which places get their files. Terms, drift and lost
   disks are left to lease.pml. Lists are bit masks of voters. A tick is a ttl, within which steps
   happen in any order. */

#ifndef VOTERS
#define VOTERS 4
#endif
#ifndef OLD_LIST
#define OLD_LIST 7
#endif
#ifndef NEW_LIST
#define NEW_LIST 14
#endif
#define TTL 1

/* An electorate is the majorities that it needs. */
#define OLD 1
#define NEW 2
#define BOTH 3

#define count(m) (((m) & 1) + ((m) >> 1 & 1) + ((m) >> 2 & 1) + ((m) >> 3 & 1) + ((m) >> 4 & 1))
#define most(m, list) (2 * count((m) & (list)) > count(list))
#ifdef BUG_ONE_MAJORITY
#define carries(e, m) ((e & OLD) && most(m, OLD_LIST) || (e & NEW) && most(m, NEW_LIST))
#else
#define carries(e, m) ((!(e & OLD) || most(m, OLD_LIST)) && (!(e & NEW) || most(m, NEW_LIST)))
#endif
#ifdef BUG_GRANTS_EITHER
#define covers(e, own) (e & own)
#else
#define covers(e, own) ((e & own) == own)
#endif
#ifdef BUG_ONE_DRAINED
#define ended (drained & OLD_LIST)
#else
#define ended most(drained, OLD_LIST)
#endif

byte among[VOTERS] = OLD, draining[VOTERS], promised[VOTERS], to[VOTERS], drained;
byte asks[2], left[2], granted[2], believes[2];
hidden byte i;

active [VOTERS] proctype voter() {
#define asked(h) (((asks[h] & OLD -> OLD_LIST : 0) | (asks[h] & NEW -> NEW_LIST : 0)) >> _pid & 1)
#define may(h) (asked(h) && covers(asks[h], among[_pid]) && (!promised[_pid] || to[_pid] == h))
#define grant(h) promised[_pid] = TTL; to[_pid] = h; granted[h] = granted[h] | 1 << _pid
end:
    do
    :: d_step { may(0) -> grant(0) }
    :: d_step { may(1) -> grant(1) }
    :: d_step {
        among[_pid] == OLD -> among[_pid] = BOTH;
#ifdef BUG_NO_DRAINING
        drained = drained | 1 << _pid
#else
        draining[_pid] = (OLD_LIST >> _pid & 1) * TTL
#endif
    }
    :: d_step { among[_pid] != NEW && ended -> among[_pid] = NEW; draining[_pid] = 0 }
    od
}

active [2] proctype holder() {
#define me (_pid - VOTERS)
#define ask(e) d_step { !left[me] -> asks[me] = e; left[me] = TTL; granted[me] = 0 }
    do
    :: ask(OLD)
    :: ask(BOTH)
    :: ask(NEW)
    :: d_step {
        left[me] && carries(asks[me], granted[me]) -> believes[me] = left[me];
        assert(!believes[1 - me]);
#ifdef GOAL_NEW_LIST
        assert(asks[me] != NEW);
#endif
    }
    od
}

#define down(timer) timer = (timer -> timer - 1 : 0)

active proctype time() {
    do
    :: d_step {
        for (i : 0 .. VOTERS - 1) {
            drained = drained | (draining[i] == 1) << i;
            down(draining[i]); down(promised[i]);
            to[i] = (promised[i] -> to[i] : 0)
        }
        for (i : 0 .. 1) {
            down(believes[i]); down(left[i]);
            asks[i] = (left[i] -> asks[i] : 0); granted[i] = (left[i] -> granted[i] : 0)
        }
        drained = (ended -> OLD_LIST : drained) /* which ones does not matter any more */
    }
    od
}
