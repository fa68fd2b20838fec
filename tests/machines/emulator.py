"""A machine under QEMU, with software emulation and without a network device, and shells in it.

Each shell reads its commands from a virtio serial port, whose other end is a socket of this process.
"""

from __future__ import annotations

import contextlib
import secrets
import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from node import linux
from tests.machines.debian import Base

PORTS = ("root", "login", "terminal")
MEMORY_MIB = 4096
COMMAND_TIMEOUT_S = 900.0  # only ends a run that has failed
CONSOLE_TAIL_BYTES = 4000
# These make emulation faster and change nothing that Balsa uses. With fixed addresses, translated code is reused.
FASTER = "mitigations=off tsc=reliable cryptomgr.notests norandmaps init_on_alloc=0 nowatchdog"
KERNEL_OPTIONS = f"root=/dev/vda rw quiet {FASTER}"
# While the machine computes, its clock advances by 1 ns for each instruction. It is then a single core of 1 GHz,
# however slow or busy the host is. By the host's clock, the heartbeats of a default cluster would saturate it.
CLOCK = "-icount shift=0"
EMULATORS = {
    "amd64": (
        "qemu-system-x86_64 -cpu Nehalem",
        "ttyS0",
    ),  # later models copy memory in ways that emulate slowly
    "arm64": ("qemu-system-aarch64 -machine virt -cpu cortex-a72", "ttyAMA0"),
}


class Failed(Exception):
    """The machine did not do what a scenario expects."""


class Shell:
    """Prints every command with its output and its duration: that is the transcript."""

    def __init__(self, prompt: str, port: socket.socket) -> None:
        self.prompt = prompt
        self._port = port
        self._lines = port.makefile("r", errors="replace")
        port.settimeout(COMMAND_TIMEOUT_S)

    def run(self, command: str, *expected: str) -> str:
        """Return the command's output. It must succeed and print each of `expected`."""
        print(f"{self.prompt} {command}", flush=True)
        began, mark = time.monotonic(), secrets.token_hex(8)
        self.send(f"{{ {command}\n}} </dev/null 2>&1; echo {mark} $?")
        output, status = self.read_until(mark)
        print(f"  [{time.monotonic() - began:.0f} s]", flush=True)
        if status != "0":
            raise Failed(f"exit status {status}: {command}")
        if missing := [each for each in expected if each not in output]:
            raise Failed(f"{missing} not in the output of: {command}")
        return output

    def until(self, command: str, *expected: str) -> str:
        """Repeat a command until it succeeds, and show its last output."""
        return self.run(f"retry {command}", *expected)

    def send(self, line: str) -> None:
        self._port.sendall(f"{line}\n".encode())

    def read_until(self, mark: str) -> tuple[str, str]:
        """Print and return what comes before `mark`, and return the rest of its line."""
        output = ""
        with contextlib.suppress(OSError):
            for line in self._lines:
                before, found, rest = line.partition(mark)
                output += before
                if before.strip():
                    print(f"  {before.rstrip()}", flush=True)
                if found:
                    return output, rest.strip()
        raise Failed(f"the machine has ended, or was silent for {COMMAND_TIMEOUT_S:.0f} s")


@contextlib.contextmanager
def boot(arch: str, base: Base, payload: Path, console: Path) -> Iterator[dict[str, Shell]]:
    """Yield a shell for each port; only root's runs yet. Nothing that the machine writes is kept."""
    pairs = {name: socket.socketpair() for name in PORTS}
    theirs = {name: pair[1].fileno() for name, pair in pairs.items()}
    emulator = subprocess.Popen(
        _command(arch, base, payload, console, theirs),
        stdin=subprocess.DEVNULL,
        pass_fds=list(theirs.values()),
        preexec_fn=lambda: linux.prctl(linux.PR_SET_PDEATHSIG, signal.SIGKILL),
    )
    for _, end in pairs.values():
        end.close()
    try:
        shells = {name: Shell(f"{name}$", pair[0]) for name, pair in pairs.items()}
        _await_boot(shells["root"], console)
        yield shells
    finally:
        emulator.kill()
        emulator.wait()
        for end, _ in pairs.values():
            end.close()


def _await_boot(root: Shell, console: Path) -> None:
    began = time.monotonic()
    try:
        root.read_until("READY")
    except Failed:
        print(console.read_text(errors="replace")[-CONSOLE_TAIL_BYTES:] if console.exists() else "")
        raise
    print(f"booted in {time.monotonic() - began:.0f} s", flush=True)


def _command(arch: str, base: Base, payload: Path, console: Path, ports: dict[str, int]) -> list[str]:
    emulator, terminal = EMULATORS[arch]
    words = f"{emulator} -accel tcg {CLOCK} -nic none -smp 1 -m {MEMORY_MIB} -display none".split()
    words += ["-kernel", str(base.kernel), "-initrd", str(base.initrd), "-serial", f"file:{console}"]
    words += ["-append", f"{KERNEL_OPTIONS} console={terminal}", "-device", "virtio-serial-pci"]
    for disk in (base.disk, payload):
        words += ["-drive", f"file={disk},format=raw,if=virtio,cache=unsafe,snapshot=on"]
    for name, descriptor in ports.items():
        words += ["-chardev", f"socket,id={name},fd={descriptor}"]
        words += ["-device", f"virtserialport,chardev={name},name={name}"]
    return words
