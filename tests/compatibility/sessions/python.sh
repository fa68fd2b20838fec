balsa up --store-only --stores 1
block guides/store-client:19 >client.py
[ "$(python client.py)" = 1 ]
block reference/test-kit:6 | python -
python - <<END
import asyncio
from balsa_cluster.store import Compare, Put, connect

async def count(store):
$(block guides/store-client:99 | sed 's/^/    /')

async def watch(store, print):
$(block guides/store-client:122 | sed 's/^/    /')

async def report(store, text, upload):
$(block guides/store-client:152 | sed 's/^/    /')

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

block guides/testing:17 >test_objects.py
block reference/test-kit:132 >test_store.py
python -m pytest -q test_objects.py test_store.py
