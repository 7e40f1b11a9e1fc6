"""For tests of the clients that know Redis Sentinel: the programs tests/clients/sentinel*."""

import select

from kvtest import SLOWNESS
from leadertest import leader_port

# On a busy machine, no node is suspected by mistake. After a kill, the next leader waits a quarter of this time.
PATIENT = {"leader_timeout": "10s"}


def address(node):
    return f"{node.host}:{leader_port(node)}"


class Counter:
    """One of the programs. It increments a key that has its name."""

    def __init__(self, name, process):
        self.name, self.process, self.last = name, process, 0

    def count(self):
        """Returns the address that the program uses."""
        self.process.stdin.write(f"{self.name}\n".encode())
        assert select.select([self.process.stdout], [], [], 30 * SLOWNESS)[0], f"{self.name} gets no reply"
        line = self.process.stdout.readline().decode()
        assert line, f"{self.name} has exited"
        number, used = line.split()
        assert int(number) > self.last, f"{self.name} has lost an increment"
        self.last = int(number)
        return used
