/* Three of the examples for SPIN, with the same states: choose by -DRING=n, -DFILTER=n or -DTOKEN=n.
   Each step of a process is one d_step, so that nothing between two steps is a state. */

#ifdef RING /* examples/ring_election.py, the processes in ascending order */
#define N RING
mtype = { asleep, part, passive, leader };
mtype state[N] = asleep;
chan line[N] = [N] of { byte };
byte leaders;

active [N] proctype station()
{
    byte number;
end:
    do
    :: d_step { state[_pid] == asleep; state[_pid] = part; line[(_pid + 1) % N]!_pid }
    :: d_step {
        line[_pid]?number;
        if
        :: number == _pid -> state[_pid] = leader; leaders++; assert(leaders == 1)
        :: number > _pid -> state[_pid] = passive; line[(_pid + 1) % N]!number
        :: number < _pid && state[_pid] == asleep -> state[_pid] = part; line[(_pid + 1) % N]!_pid
        :: else
        fi;
        number = 0
    }
    od
}
#endif

#ifdef FILTER /* examples/filter_lock.py */
#define N FILTER
mtype = { outside, write_level, write_last, look, inside };
byte levels[N], latest[N], within;

active [N] proctype thread()
{
    mtype line = outside;
    byte level, other;
    do
    :: d_step {
        if
        :: line == outside -> line = write_level; level = 1
        :: line == write_level -> line = write_last; levels[_pid] = level
        :: line == write_last -> line = look; latest[level] = _pid
        :: line == inside -> line = outside; levels[_pid] = 0; within--
        :: line == look ->
            other = other + (other == _pid);
            if
            :: latest[level] != _pid || other == N ->
                other = 0;
                level = (level + 1) % N;
                line = (level -> write_level : inside);
                within = within + (level == 0);
                assert(within <= 1)
            :: else -> other = (levels[other] >= level -> 0 : other + 1)
            fi
        fi
    }
    od
}
#endif

#ifdef TOKEN /* examples/token_ring.py; nothing is claimed */
#define N TOKEN
chan line[N] = [1] of { bit };

active [N] proctype station()
{
    bit token = (_pid == 0), request;
    do
    :: d_step { !request; request = 1 }
    :: d_step { token; token = 0; request = 0; line[(_pid + 1) % N]!1 }
    :: d_step { line[_pid]?token }
    od
}
#endif
