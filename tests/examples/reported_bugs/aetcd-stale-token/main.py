"""Logs in with aetcd, and reads a setting for each HTTP request."""

import asyncio
import os
from contextlib import closing
from urllib.parse import urlsplit

import aetcd


async def main():
    url = urlsplit(os.environ["ETCD_ENDPOINTS"])
    async with aetcd.Client(url.hostname, url.port, username="root", password="secret", timeout=5) as client:

        async def answer(reader, writer):
            with closing(writer):
                await reader.readuntil(b"\r\n\r\n")
                try:
                    setting = await client.get(b"/config/greeting")
                except aetcd.ClientError as error:
                    print(repr(error))
                    writer.write(b"HTTP/1.0 503 Service Unavailable\r\n\r\n")
                else:
                    writer.write(b"HTTP/1.0 200 OK\r\n\r\n" + (setting.value if setting else b""))

        server = await asyncio.start_server(answer, "127.0.0.1", 8080)
        await server.serve_forever()


asyncio.run(main())
