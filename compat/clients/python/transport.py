"""Shows what a client on gRPC's C core gets from a server.

    python transport.py SCENE 127.0.0.1:2379 [ARGUMENT...]

Each scene prints its outcomes. The line "@restart" asks whoever runs this to stop and start the
server, and waits for a line on standard input.
"""

import collections
import contextlib
import http.client
import queue
import socket
import struct
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import hpack
from etcd3 import etcdrpc as pb

PATIENCE_SECONDS = 60
MEGABYTE = b"v" * 1_000_000
# Channels share no connection, and take responses of any size.
OPTIONS = [
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.max_receive_message_length", -1),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 100),
]


def say(line):
    print(line, flush=True)


def connect(target, *options):
    return grpc.insecure_channel(target, [*OPTIONS, *options])


def outcome(call):
    try:
        call()
    except grpc.RpcError as error:
        return error.code().name
    return "OK"


def put(channel, key, value=b"", **options):
    request = pb.PutRequest(key=key, value=value)
    return pb.KVStub(channel).Put(request, timeout=PATIENCE_SECONDS, **options)


def get_all(channel):
    request = pb.RangeRequest(key=b"\0", range_end=b"\0")
    return pb.KVStub(channel).Range(request, timeout=PATIENCE_SECONDS, wait_for_ready=True)


def watch_all(channel):
    create = pb.WatchCreateRequest(key=b"\0", range_end=b"\0")
    requests = iter([pb.WatchRequest(create_request=create)])
    responses = pb.WatchStub(channel).Watch(requests, timeout=PATIENCE_SECONDS)

    assert next(responses).created
    return responses


def host_and_port(address):
    host, port = address.split(":")
    return host, int(port)


class Tunnel:
    """Passes connections on, and the bytes of the server late, at a rate or up to a limit."""

    def __init__(self, address, delay=0, bytes_per_second=None, stops_after=None):
        self.delay = delay
        self.server = host_and_port(address)
        self.bytes_per_second = bytes_per_second
        self.stops_after = stops_after
        self.has_stopped = threading.Semaphore(0)
        self.goes_on = threading.Event()

        self.listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self.listener.getsockname()[1]}"
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self):
        for _ in range(10_000):
            client = self.listener.accept()[0]
            server = socket.socket()
            server.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 18)
            if server.connect_ex(self.server):
                client.close()
                continue

            for way in (client, server, False), (server, client, True):
                way[1].setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=self.copy, args=way, daemon=True).start()

    def copy(self, source, target, is_limited):
        left = self.stops_after if is_limited else None
        with contextlib.suppress(OSError):
            while data := source.recv(8192):
                time.sleep(self.delay if is_limited else 0)
                target.sendall(data)
                if is_limited and self.bytes_per_second:
                    time.sleep(len(data) / self.bytes_per_second)

                if left is not None and (left := left - len(data)) < 0:
                    left = None
                    self.has_stopped.release()
                    self.goes_on.wait(PATIENCE_SECONDS)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_WR)


def targets(address, unix_socket, authority_file=None):
    port = host_and_port(address)[1]
    kinds = {
        "address": address,
        "name": f"localhost:{port}",
        "dns": f"dns:///{address}",
        "ipv4": f"ipv4:{address}",
        "ipv4 list": f"ipv4:{address},{address}",
        "ipv4 list with slashes": f"ipv4:///{address},{address},{address}",
        "ipv6": f"ipv6:[::ffff:127.0.0.1]:{port}",
        "ipv6 list": f"ipv6:[::ffff:127.0.0.1]:{port},[::ffff:127.0.0.1]:{port}",
        "relative socket": f"unix:{Path(unix_socket).name}",
        "absolute socket": f"unix:{unix_socket}",
        "socket as a URL": f"unix://{unix_socket}",
    }

    def open_channel(target):
        if authority_file is None:
            return connect(target)
        trust = grpc.ssl_channel_credentials(Path(authority_file).read_bytes())
        # The authority stays that of the target.
        name = ("grpc.ssl_target_name_override", "localhost")
        authority = ("grpc.default_authority", target.split(":", 1)[1].lstrip("/"))
        options = [name, authority] if "," in target else [name]
        return grpc.secure_channel(target, trust, [*OPTIONS, *options])

    def calls(channel):
        # Long headers push the authority out of the table, so that it is sent again.
        for number in range(8):
            put(channel, b"a", metadata=[("user-note", str(number) * 1000)])

    for kind, target in kinds.items():
        with open_channel(target) as channel:
            say(f"{kind}: {outcome(lambda channel=channel: calls(channel))}")


def status_on_the_wire(address, method, request, token):
    def frame(kind, flags, stream, payload=b""):
        return struct.pack(">IBI", len(payload) << 8 | kind, flags, stream) + payload

    headers = [(":method", "POST"), (":scheme", "http"), (":path", f"/etcdserverpb.{method}")]
    headers += [(":authority", address), ("content-type", "application/grpc")]
    headers += [("token", token)] if token else []
    message = request.SerializeToString()

    with socket.create_connection(host_and_port(address), PATIENCE_SECONDS) as link:
        link.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(4, 0, 0))
        frames = link.makefile("rb")
        decoder = hpack.Decoder()

        for _ in range(100):
            head, flags, _stream = struct.unpack(">IBI", frames.read(9))
            payload = frames.read(head >> 8)
            if head & 255 == 4 and not flags:
                link.sendall(frame(4, 1, 0) + frame(1, 4, 1, hpack.Encoder().encode(headers)))
                link.sendall(frame(0, 1, 1, struct.pack(">BI", 0, len(message)) + message))
            if head & 255 == 1:
                fields = dict(decoder.decode(payload, raw=True))
                if flags & 1:
                    return fields[b"grpc-status"], fields.get(b"grpc-message")
    return None


def errors(address):
    def show(method, request, token=None):
        say(f"{method}: {status_on_the_wire(address, method, request, token)}")

    put_a = pb.RequestOp(request_put=pb.PutRequest(key=b"a"))
    show("KV/Put", pb.PutRequest())
    show("KV/Put", pb.PutRequest(key=b"a", lease=7))
    show("KV/Put", pb.PutRequest(key=b"a", ignore_value=True))
    show("KV/Range", pb.RangeRequest(key=b"a", revision=99))
    show("KV/Txn", pb.TxnRequest(success=[put_a] * 2))
    show("KV/Txn", pb.TxnRequest(success=[put_a] * 200))
    show("KV/Compact", pb.CompactionRequest(revision=99))
    show("KV/100%25", pb.PutRequest())
    show("Lease/LeaseGrant", pb.LeaseGrantRequest(TTL=1 << 60))
    show("Cluster/MemberRemove", pb.MemberRemoveRequest(ID=7))
    show("Auth/RoleGet", pb.AuthRoleGetRequest(role="nobody"))
    show("Auth/AuthEnable", pb.AuthEnableRequest())
    show("Auth/Authenticate", pb.AuthenticateRequest(name="root"))

    auth = pb.AuthStub(connect(address))
    auth.UserAdd(pb.AuthUserAddRequest(name="root", password="secret"))
    auth.UserGrantRole(pb.AuthUserGrantRoleRequest(user="root", role="root"))
    auth.AuthEnable(pb.AuthEnableRequest())

    show("Auth/Authenticate", pb.AuthenticateRequest(name="root", password="wrong"))
    show("KV/Range", pb.RangeRequest(key=b"a"))
    show("KV/Range", pb.RangeRequest(key=b"a"), token="expiredexpiredxx.1")


def keep_alives(address):
    """The server pings after a second, and waits for three."""
    channel = connect(address)
    quiet = watch_all(connect(address))
    pinging = watch_all(connect(address, ("grpc.keepalive_time_ms", 6000)))
    time.sleep(7)

    put(channel, b"a")
    for name, responses in ("quiet", quiet), ("pinging", pinging):
        say(f"a {name} watch: {outcome(lambda responses=responses: next(responses))}")
        responses.cancel()

    for number in range(2):
        put(channel, b"large %d" % number, MEGABYTE)
    tunnel = Tunnel(address, bytes_per_second=100_000)
    # With a small window, the client sends updates all the time.
    window = [("grpc.http2.bdp_probe", 0), ("grpc.http2.lookahead_bytes", 1 << 19)]
    maintenance = pb.MaintenanceStub(connect(tunnel.address, *window))
    parts = maintenance.Snapshot(pb.SnapshotRequest(), timeout=PATIENCE_SECONDS)
    say(f"a slow snapshot: {outcome(lambda: list(parts))}")


def slow_reader(address):
    responses = watch_all(connect(address))
    channel = connect(address)
    for number in range(20):
        put(channel, b"%02d" % number, MEGABYTE)

    keys = []
    while len(keys) < 20:
        keys += [event.kv.key.decode() for event in next(responses).events]
        time.sleep(0.1)
    say(" ".join(keys))
    responses.cancel()


def broken_off(address, etcdctl):
    """The memory is scarce. So the server ends stalled lists that keep compacted data."""
    channel = connect(address)
    for number in range(30):
        put(channel, b"%d" % number, MEGABYTE)

    tunnel = Tunnel(address, stops_after=100_000)
    command = [etcdctl, "--endpoints", tunnel.address, "--command-timeout=60s"]
    command += ["get", "--prefix", ""]
    with ThreadPoolExecutor() as pool:
        of_python = pool.submit(outcome, lambda: get_all(connect(tunnel.address)))
        of_go = pool.submit(subprocess.run, command, capture_output=True, check=False)
        assert all(tunnel.has_stopped.acquire(timeout=PATIENCE_SECONDS) for _ in range(2))

        kv = pb.KVStub(channel)
        deleted = kv.DeleteRange(pb.DeleteRangeRequest(key=b"\0", range_end=b"\0"))
        kv.Compact(pb.CompactionRequest(revision=deleted.header.revision))
        wait_for_metric(address, "metastore_holds_ended_total", 2)

        tunnel.goes_on.set()
        say(f"Python: {of_python.result()}")
        # It repeats a read that fails with `Unavailable`.
        say(f"Go: exit code {of_go.result().returncode}")


def wait_for_metric(address, name, wanted):
    for _ in range(PATIENCE_SECONDS * 10):
        link = http.client.HTTPConnection(address, timeout=PATIENCE_SECONDS)
        link.request("GET", "/metrics")
        lines = link.getresponse().read().decode().splitlines()
        if sum(float(line.split()[-1]) for line in lines if line.startswith(name)) >= wanted:
            return
        time.sleep(0.1)
    sys.exit(f"{name} stays below {wanted}")


def writes_during(address, disturb):
    """Counts the puts that are applied, although their client has got an error."""
    # Calls begin while the last frames of a connection are on their way.
    channel = connect(Tunnel(address, delay=0.003).address)
    is_over = threading.Event()
    outcomes = {}

    def write(writer):
        for number in range(1_000_000):
            if is_over.is_set():
                return
            key = b"%d/%d" % (writer, number)
            outcomes[key] = outcome(lambda key=key: put(channel, key, wait_for_ready=True))

    with ThreadPoolExecutor(16) as pool:
        writers = [pool.submit(write, writer) for writer in range(16)]
        try:
            disturb(lambda: len(outcomes))
        finally:
            is_over.set()
        for writer in writers:
            writer.result()

    applied = get_all(channel).kvs
    assert len(applied) > 100
    counts = collections.Counter(outcomes[kv.key] for kv in applied if outcomes[kv.key] != "OK")
    say(f"applied without a response: {dict(counts)}")
    say(f"applied twice: {sum(kv.version > 1 for kv in applied)}")


def wait_for_writes(count_writes, count):
    wanted = count_writes() + count
    deadline = time.monotonic() + PATIENCE_SECONDS
    while count_writes() < wanted:
        assert time.monotonic() < deadline, "nothing is written"
        time.sleep(0.01)


def stops(address):
    def restart(count_writes):
        for _ in range(8):
            wait_for_writes(count_writes, 300)
            say("@restart")
            sys.stdin.readline()

    writes_during(address, restart)


def old_connections(address):
    writes_during(address, lambda count_writes: wait_for_writes(count_writes, 6000))

    # A stream stays on its connection, which drains for as long.
    leases = pb.LeaseStub(connect(address))
    lease = leases.LeaseGrant(pb.LeaseGrantRequest(TTL=60)).ID
    requests = queue.SimpleQueue()
    responses = leases.LeaseKeepAlive(iter(requests.get, None), timeout=PATIENCE_SECONDS)
    for _ in range(2000):
        requests.put(pb.LeaseKeepAliveRequest(ID=lease))
        assert next(responses).TTL == 60
        time.sleep(0.001)
    requests.put(None)


SCENES = [targets, errors, keep_alives, slow_reader, broken_off, stops, old_connections]

if __name__ == "__main__":
    {scene.__name__: scene for scene in SCENES}[sys.argv[1]](*sys.argv[2:])
    say("@end")
