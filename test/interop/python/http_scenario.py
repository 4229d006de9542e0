"""Scenario for python-etcd3gw, a JSON gateway client. Usage: http_scenario.py HOST PORT"""
import sys

import etcd3gw
from steps import step



def connect():
    return etcd3gw.Etcd3Client(host=sys.argv[1], port=int(sys.argv[2]), api_path="/v3/")


client = connect()

step("version", lambda: client.status()["version"].split(".")[0])
step("members", lambda: [sorted(member) for member in client.members()])
step("put", lambda: client.put("color", "red"))
step("put bytes", lambda: client.put(b"\x00\xff", b"\xfe"))
step("get", lambda: client.get("color", metadata=True))
step("get a missing key", lambda: client.get("nothing"))
step("create", lambda: client.create("color", "blue"))
step("create another", lambda: client.create("shape", "round"))
step("replace", lambda: client.replace("color", "red", "green"))
step("replace with a stale value", lambda: client.replace("color", "red", "black"))
step("prefix, sorted", lambda: client.get_prefix("c", sort_order="descend", sort_target="value"))
step("all", lambda: client.get_all())
step("bad request", lambda: client.get(""))

lease = step("lease", lambda: client.lease(ttl=60))
step("put with a lease", lambda: client.put("leased", "x", lease=lease))
step("keys of the lease", lambda: lease.keys())
step("refresh", lambda: lease.refresh())
step("time left", lambda: 50 < lease.ttl() <= 60)
step("revoke", lambda: lease.revoke())
step("refresh a revoked lease", lambda: lease.refresh())
step("get a key of the revoked lease", lambda: client.get("leased"))

lock, rival = client.lock("door", ttl=60), client.lock("door", ttl=60)
step("lock", lambda: lock.acquire())
step("acquire a held lock", lambda: rival.acquire())
step("lock holder", lambda: [lock.is_acquired(), rival.is_acquired()])
step("unlock", lambda: lock.release())
step("acquire a released lock", lambda: rival.acquire())

events, cancel = client.watch_prefix("seen/", prev_kv=True)
for value in ["1", "2"]:
    client.put("seen/a", value)
step("delete", lambda: client.delete_prefix("seen/"))
step("watch", lambda: [next(events) for _ in range(3)])
cancel()
step("watch history", lambda: connect().watch_once("color", timeout=10, start_revision=2))
