"""Watchers and one writer of ConfigMaps, as a short script with aiohttp has them, without the generator.

`bench.agreement` holds the generator's watch against this, which shows whether its reader favours a server.
"""

from __future__ import annotations

import asyncio
import json
import time

import aiohttp

from bench.apiserver.load import Target
from cluster.bench.generator import cancel


async def events_per_s(target: Target, watchers: int, warm_up_s: float, seconds: float) -> float:
    url, events = target.server.urls[0] + target.config_maps, 0

    async def read(answer: aiohttp.ClientResponse) -> None:
        nonlocal events
        async for line in answer.content:
            events += json.loads(line)["type"] == "ADDED"

    async def write() -> None:
        for number in target.numbers:
            async with session.post(url, data=target.config_map.body(number)) as answer:
                await answer.read()

    headers = {"Authorization": target.server.token, "Content-Type": "application/json"}
    connector = aiohttp.TCPConnector(ssl=target.server.make_tls(), limit=0)
    async with aiohttp.ClientSession(connector=connector, headers=headers, raise_for_status=True) as session:
        version = (await (await session.get(f"{url}?limit=1")).json())["metadata"]["resourceVersion"]
        answers = [await session.get(f"{url}?watch=true&resourceVersion={version}") for _ in range(watchers)]
        tasks = [asyncio.create_task(each) for each in (*map(read, answers), write())]
        await asyncio.sleep(warm_up_s)
        before, began_s = events, time.monotonic()
        await asyncio.sleep(seconds)
        rate = (events - before) / (time.monotonic() - began_s)
        await cancel(*tasks)
    return rate
