balsa up --store-only --stores 1
block reference/python-client:12 >client.py
[ "$(python client.py)" = 1 ]
block reference/test-kit:6 | python -
python - <<END
import asyncio
from balsa_cluster.store import Compare, Put, connect

async def count(store):
$(block reference/python-client:81 | sed 's/^/    /')

async def watch(store, print):
$(block reference/python-client:93 | sed 's/^/    /')

async def report(store, text, upload):
$(block reference/python-client:126 | sed 's/^/    /')

async def main():
    async with connect() as store:
        await count(store)
        assert (await store.get("visits")).text == "1"
        await report(store, "done", lambda text, fencing_token: None)
        assert (await store.get("report")).text == "done"
        seen = []
        watching = asyncio.create_task(watch(store, lambda *words: seen.append(words)))
        while not seen and not watching.done():
            await store.put("jobs/a", "new")
        assert seen[0][::2] == ("jobs/a", "new")
        watching.cancel()

asyncio.run(main())
END
balsa down --delete

block guides/testing:36 >test_objects.py
python -m pytest -q test_objects.py
