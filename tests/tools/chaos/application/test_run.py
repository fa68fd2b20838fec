"""`balsa chaos --app` finds the bugs that its guide lists, and passes the same programs once they are fixed."""

import asyncio
from contextlib import suppress

import pytest

from balsa_store.client import Compacted, StoreError
from balsa_store.client.types import Compare, Op
from tests.store.members import running_cluster
from tests.tools.chaos.application.rehearsal import Rehearsal

pytestmark = [pytest.mark.usefixtures("in_process"), pytest.mark.costly]


@pytest.fixture
async def chaos(tls, tmp_path, monkeypatch):
    async with running_cluster(tmp_path, tls, flags=["--record-requests"]) as cluster:
        yield Rehearsal(cluster, tmp_path, monkeypatch)


class Service:
    def __init__(self, store):
        self.store = store

    async def main(self):
        await self.store.range(b"/ready")
        await asyncio.Event().wait()

    async def number(self, key, **options):
        return sum(int(record.value) for record in (await self.store.range(key, **options)).kvs)


class RetriesAnIncrement(Service):
    key = b"/orders"

    async def command(self):
        for _ in range(2):
            with suppress(StoreError):
                await self.store.put(self.key, b"%d" % (await self.number(self.key) + 1))
                break
        return ""


class RetriesWithABinaryKey(RetriesAnIncrement):
    key = b"/orders\xff\x01"


class RetriesAndExits(Service):
    key = b"/orders"

    async def main(self):
        await RetriesAnIncrement.command(self)
        return 0


class RepeatsTheSameValue(Service):
    async def command(self):
        value = b"%d" % (await self.number(b"/orders") + 1)
        try:
            await self.store.put(b"/orders", value)
        except StoreError:
            await self.store.put(b"/orders", value)
        return ""


class ReadsItsWriteSerializably(Service):
    attempts = 1

    async def command(self):
        revision = (await self.store.put(b"/status", b"ok")).revision
        for _ in range(self.attempts):
            if (await self.store.range(b"/status", serializable=True)).revision >= revision:
                return ""
            await asyncio.sleep(0.3)
        return "the status is old"


class WaitsForALaggingMember(ReadsItsWriteSerializably):
    attempts = 5


class Cache(Service):
    keys = (b"/settings/", b"/settings0")

    async def main(self):
        while True:
            with suppress(StoreError):
                await self.follow()
            await asyncio.sleep(0.1)

    async def follow(self):
        listing = await self.store.range(*self.keys)
        await asyncio.sleep(0.001)  # In virtual time, the list would otherwise not come before the watch.
        async for _ in self.store.watch(*self.keys, start_revision=self.first_revision(listing)):
            pass

    def first_revision(self, listing):
        return listing.revision + 1

    async def command(self):
        for key in (b"/settings/colour", b"/settings/size"):
            await self.store.put(key, b"1")
        return ""


class CacheOfAllKeys(Cache):
    keys = (b"\0", b"\0")


class WatchesWithoutARevision(Cache):
    def first_revision(self, listing):
        return 0


class IgnoresACompaction(Cache):
    async def main(self):
        with suppress(Compacted):
            await self.follow()
        await asyncio.Event().wait()


class RegistersOnce(Service):
    async def main(self):
        await self.register()
        await asyncio.Event().wait()

    async def register(self):
        """Return when the lease has expired."""
        lease = (await self.store.lease_grant(2)).id
        await self.store.put(b"/services/web", b"here", lease)
        with suppress(StoreError):
            while True:
                await self.store.lease_keep_alive(lease)
                await asyncio.sleep(0.5)


class RegistersAgain(RegistersOnce):
    async def main(self):
        while True:
            await self.register()


class WritesAResultWithoutAFence(Service):
    async def command(self):
        lease = (await self.store.lease_grant(2)).id
        claimed = await self.store.put(b"/claim", b"mine", lease)
        await self.store.txn(self.fence(claimed.revision), [Op.put(b"/result", b"done")])
        await self.store.delete_range(b"/claim")
        return ""

    def fence(self, revision):
        return []


class FencesItsResult(WritesAResultWithoutAFence):
    def fence(self, revision):
        return [Compare.create_revision(b"/claim", "=", revision)]


class HasTwoBinaryClaims(Service):
    """The keys share their printable prefix, so the fault at the second claim strikes the first one."""

    async def command(self):
        for claim, result in ((b"/claim\x01", b"/first"), (b"/claim\x02", b"/second")):
            lease = (await self.store.lease_grant(2)).id
            revision = (await self.store.put(claim, b"mine", lease)).revision
            fence = [Compare.create_revision(claim, "=", revision)] if result == b"/first" else []
            await self.store.txn(fence, [Op.put(result, b"done")])
            await self.store.delete_range(claim)
        return ""


class NeverConnectsAgain(Cache):
    is_broken = False

    async def main(self):
        await self.store.range(b"/ready")
        while not self.store.troubled.is_set():
            await asyncio.sleep(0.1)
            with suppress(StoreError):
                await self.store.range(b"/ready")
        self.is_broken = True
        await asyncio.Event().wait()

    async def command(self):
        return "no connection" if self.is_broken else await super().command()


def by_name(value):
    return getattr(value, "__name__", None)


@pytest.mark.parametrize(
    ("program", "fault", "evidence"),
    [
        (RetriesAnIncrement, "lose-reply /orders", "once more than in any run without the fault"),
        (RetriesWithABinaryKey, r"lose-reply /orders\xff\x01", "once more than in any run"),
        (RetriesAndExits, "lose-reply /orders", "once more than in any run"),
        (ReadsItsWriteSerializably, "stale-read", "the command failed (the status is old)"),
        (WatchesWithoutARevision, "delay-watch /settings/", "so it missed the change of /settings/colour"),
        (IgnoresACompaction, "compact-watch /settings/", "it neither listed nor watched again"),
        (RegistersOnce, "expire-lease /services/web", "it kept running without putting the key again"),
        (WritesAResultWithoutAFence, "expire-lease /claim", "it still wrote /result"),
        (NeverConnectsAgain, "client-cut", "(no connection), and passed after a restart"),
    ],
    ids=by_name,
)
async def test_a_bug_is_shown_with_its_requests_and_a_fix(chaos, program, fault, evidence):
    outcome = await chaos.test(program, fault.split()[0])
    (verdict,) = outcome.verdicts
    assert (verdict.label, verdict.result) == (fault, "failed"), verdict.text
    assert evidence in verdict.text
    assert "service (pid " in verdict.seen[0]
    assert verdict.seen[-1].startswith("fix: ")
    assert chaos.output[-1].startswith(f"  ✗ {fault}: ")
    assert outcome.status == 1


@pytest.mark.parametrize(
    ("program", "faults"),
    [
        (RepeatsTheSameValue, ["lose-reply /orders"]),
        (Cache, ["client-cut", "compact-watch /settings/", "delay-watch /settings/"]),
        (CacheOfAllKeys, [r"compact-watch \x00"]),
        (RegistersAgain, ["expire-lease /services/web"]),
        (FencesItsResult, ["expire-lease /claim"]),
    ],
    ids=by_name,
)
async def test_a_correct_program_passes(chaos, program, faults):
    outcome = await chaos.test(program, *(fault.split()[0] for fault in faults))
    results = {verdict.label: verdict.result for verdict in outcome.verdicts}
    assert results == dict.fromkeys(faults, "held"), chaos.output
    assert outcome.status == 0


async def test_a_program_that_waits_for_a_lagging_member_is_not_blamed(chaos):
    outcome = await chaos.test(WaitsForALaggingMember, "stale-read")
    (verdict,) = outcome.verdicts
    assert verdict.result == "unproven"
    assert "it passed when the member caught up after 0.5 s" in verdict.text


async def test_a_claim_is_not_judged_by_the_expiry_of_another_claim(chaos):
    outcome = await chaos.test(HasTwoBinaryClaims, "expire-lease")
    results = {verdict.label: verdict.result for verdict in outcome.verdicts}
    assert results == {r"expire-lease /claim\x01": "held", r"expire-lease /claim\x02": "unproven"}


class Exits(Service):
    output = ("no configuration",)

    async def main(self):
        return 7


class Silent(Service):
    async def main(self):
        await asyncio.Event().wait()


class FailsItsCommand(Service):
    async def command(self):
        return "exit status 1"


@pytest.mark.parametrize(
    ("program", "reason"),
    [
        (Exits, "exited with status 7, without a fault. The program's last output:\n    no configuration"),
        (Silent, "The program has sent no request to the temporary store."),
        (FailsItsCommand, "The command fails without a fault: exit status 1."),
        (RepeatsTheSameValue, "No fault found anything to strike."),
    ],
    ids=by_name,
)
async def test_what_cannot_be_tested_is_not_called_right(chaos, program, reason):
    outcome = await chaos.test(program, "stale-read")
    assert reason in outcome.doubts[0].text
    assert outcome.status == 3
