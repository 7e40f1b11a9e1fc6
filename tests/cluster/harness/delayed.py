"""Three nodes with leader ports, each on a host of netns.py, whose links take longer in each direction."""

import asyncio
import socket
import threading
from contextlib import ExitStack, contextmanager, suppress

from kvtest import Cluster, free_ports
from leadertest import wait_leader

DELAY_S = 0.001


class Watcher:
    """Sees the bytes of one connection of a Forwarder."""

    def request(self, data):
        pass

    def reply(self, data):
        pass

    def closed(self):
        pass


class Forwarder:
    """Passes connections on to a port of a host. It runs on that host, in a thread of its own."""

    def __init__(self, host, target_port, delay_s=0, watcher=Watcher):
        self.host, self.target_port, self.delay_s, self.watcher = host, target_port, delay_s, watcher
        with host.entered():
            self.listener = socket.create_server((host.address, free_ports(1)[0]))
        self.address = "{}:{}".format(*self.listener.getsockname())
        self._loop = asyncio.new_event_loop()
        self._ended = asyncio.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._loop.call_soon_threadsafe(self._ended.set)
        self._thread.join()

    def _run(self):
        with self.host.entered(), asyncio.Runner(loop_factory=lambda: self._loop) as runner:
            runner.run(self._listen())

    async def _listen(self):
        server = await asyncio.start_server(self._serve, sock=self.listener)
        await self._ended.wait()
        server.close()

    async def _serve(self, from_client, to_client):
        with suppress(OSError, asyncio.CancelledError), ExitStack() as stack:
            stack.callback(to_client.close)
            to_client.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            from_node, to_node = await asyncio.open_connection(self.host.address, self.target_port)
            watcher = self.watcher()
            stack.callback(watcher.closed)
            await asyncio.gather(self._copy(from_client, to_node, watcher.request),
                                 self._copy(from_node, to_client, watcher.reply))

    async def _copy(self, source, target, see):
        with suppress(OSError), ExitStack() as stack:
            stack.callback(target.close)
            while data := await source.read(1 << 16):
                await asyncio.sleep(self.delay_s)
                if target.is_closing():
                    return
                see(data)
                target.write(data)


@contextmanager
def delayed_cluster(kv, net, delay_s=DELAY_S, **options):
    """Node i runs on the i-th host. Its peers know only the address of its forwarder."""
    hosts, ports = list(net.hosts.values()), free_ports(3)
    with ExitStack() as stack:
        forwarders = [stack.enter_context(Forwarder(host, port, delay_s)) for host, port in zip(hosts, ports)]
        cluster = Cluster([
            kv.prepare(name, host=host.address, port=port, net=host, advertise=own.address,
                       peers=",".join(other.address for other in forwarders if other is not own),
                       leader_port=free_ports(1)[0], data_dir=kv.directory / f"{name}.data", **options).start()
            for name, host, port, own in zip(net.hosts, hosts, ports, forwarders)])
        wait_leader(cluster.wait_linked())
        yield cluster
