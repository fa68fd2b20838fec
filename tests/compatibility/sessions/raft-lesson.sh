all_follow() { eventually '^2$' bash -c "balsa status | grep -cE 'follower +running'"; }

example tutorial/raft-lesson:21
example tutorial/raft-lesson:40
example tutorial/raft-lesson:53
eventually 'asking for pre-votes' example tutorial/raft-lesson:58
example tutorial/raft-lesson:80
all_follow
example tutorial/raft-lesson:84
example tutorial/raft-lesson:102 'ask_leader put' '! ask_leader put'
printed 'deadline exceeded'
eventually '^kept$' example tutorial/raft-lesson:119
example tutorial/raft-lesson:132
eventually '^uncertain$' example tutorial/raft-lesson:136
example tutorial/raft-lesson:153
all_follow
example tutorial/raft-lesson:157
example tutorial/raft-lesson:172 'ask_leader put' '! ask_leader put'
printed 'timed out'
eventually '^OK$' example tutorial/raft-lesson:186
example tutorial/raft-lesson:202
eventually 'entries overwritten' example tutorial/raft-lesson:206
eventually '^note/fourth$' example tutorial/raft-lesson:217
example tutorial/raft-lesson:242
