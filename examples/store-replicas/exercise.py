"""Change the greeting, and wait until every shard has published it. Balsa runs this again and again."""

import sys
import time

import etcd

greeting = str(time.time_ns())
etcd.put({"/work/settings/greeting": greeting})

deadline_s = time.monotonic() + 3
while list(etcd.list_keys("/work/results/")[0].values()) != [greeting] * 4:
    if time.monotonic() > deadline_s:
        sys.exit("not every shard has the new greeting")
    time.sleep(0.1)
