"""A program on python-etcd3. program_test.go describes its input and output."""
import queue
import sys

import etcd3
import grpc

HOST, PORT = sys.argv[1:3]
TIMEOUT = 30


def connect(password="secret"):
    own_connection = [("grpc.use_local_subchannel_pool", 1)]
    client = etcd3.client(HOST, PORT, user="app", password=password, timeout=TIMEOUT, grpc_options=own_connection)
    # The library sends its token both as metadata and as call credentials, which gRPC refuses without TLS.
    client.call_credentials = None
    stub = etcd3.etcdrpc.WatchStub(client.channel)
    client.watcher = etcd3.watch.Watcher(stub, timeout=TIMEOUT, metadata=client.metadata)
    return client


def refused(name, call):
    try:
        call()
    except grpc.RpcError as error:
        print(name, error.code(), error.details())
    else:
        sys.exit(f"{name}: no error")


client = connect()
for i in range(100):
    client.put(f"/etcd3/{i:03}", "v" * 20_000)
print("list", [(meta.key, len(value)) for value, meta in client.get_prefix("/etcd3/")])
print("replace", client.replace("/etcd3/000", "v" * 20_000, "new"), client.replace("/etcd3/000", "old", "newer"))
print("delete", client.delete("/etcd3/001"), client.get("/etcd3/001"))
refused("wrong password", lambda: connect("wrong"))
refused("no permission", lambda: client.put("private", "v"))
refused("no lease", lambda: client.put("/etcd3/000", "v", lease=12345))
refused("too large", lambda: client.put("/etcd3/000", "v" * 1_600_000))

lock = client.lock("etcd3", ttl=120)
print("lock", lock.acquire(), lock.lease.granted_ttl, lock.lease.keys, 0 < lock.lease.remaining_ttl <= 120)
watchers = {connect(): queue.Queue() for _ in range(8)}
for i, (watcher, responses) in enumerate(watchers.items()):
    watcher.add_watch_callback("/tick", responses.put)
    if i % 2:
        watcher.add_watch_callback("/quiet", responses.put)

print("waiting")
for line in sys.stdin:
    tick = line.strip().encode()
    for responses in watchers.values():
        response = responses.get(timeout=TIMEOUT)
        assert not isinstance(response, Exception), response
        assert [event.value for event in response.events] == [tick], response.events
    value, meta = client.get("/tick")
    assert value == tick and meta.response_header.revision >= meta.mod_revision
    assert lock.refresh()[0].TTL == 120
    print("waiting")
print("unlock", lock.is_acquired(), lock.release(), lock.is_acquired())
