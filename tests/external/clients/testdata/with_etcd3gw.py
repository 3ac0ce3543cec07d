"""A program on etcd3gw, which uses the JSON API. program_test.go describes its input and output."""
import json
import queue
import sys

from etcd3gw.client import Etcd3Client
from etcd3gw.exceptions import Etcd3Exception
from etcd3gw.lease import Lease
from etcd3gw.watch import Watcher

HOST, PORT = sys.argv[1:3]
TIMEOUT = 30


def connect(password="secret"):
    client = Etcd3Client(HOST, PORT, api_path="/v3/")
    client.session.trust_env = False
    login = client.post(client.get_url("/auth/authenticate"), json={"name": "app", "password": password})
    client.session.headers["Authorization"] = login["token"]
    return client


def refused(name, call):
    try:
        call()
    except Etcd3Exception as error:
        print(name, error, json.loads(error.detail_text))
    else:
        sys.exit(f"{name}: no error")


client = connect()
for i in range(100):
    client.put(f"/etcd3gw/{i:03}", "v" * 20_000)
print("list", [(meta["key"], len(value)) for value, meta in client.get_prefix("/etcd3gw/")])
print("create", client.create("/etcd3gw/new", "v"), client.create("/etcd3gw/new", "v"))
print("delete", client.delete("/etcd3gw/001"), client.get("/etcd3gw/001"))
refused("wrong password", lambda: connect("wrong"))
refused("no permission", lambda: client.put("private", "v"))
refused("no lease", lambda: client.put("/etcd3gw/000", "v", lease=Lease(12345)))
for headers in {"Content-Type": ""}, {"Content-Type": "json;;"}, {"User-Agent": "caf\xe9"}:
    print("odd header", list(client.post(client.get_url("/kv/range"), data='{"key": "Lw=="}', headers=headers)))

lock = client.lock("etcd3gw", ttl=120)
print("lock", lock.acquire(), client.lock("etcd3gw").acquire(), lock.lease.keys(), 0 < lock.lease.ttl() <= 120)
queues = [queue.Queue() for _ in range(4)]
watchers = [Watcher(connect(), "/tick", events.put) for events in queues]
try:
    print("waiting")
    for line in sys.stdin:
        tick = line.strip().encode()
        for events in queues:
            assert events.get(timeout=TIMEOUT)["kv"]["value"] == tick
        assert client.get("/tick") == [tick]
        assert lock.refresh() == 120
        print("waiting")
finally:
    for watcher in watchers:
        watcher.stop()
print("unlock", lock.is_acquired(), lock.release())
