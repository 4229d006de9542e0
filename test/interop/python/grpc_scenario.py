"""Scenario for python-etcd3, a gRPC client. Usage: grpc_scenario.py HOST PORT"""
import io
import queue
import sys
import threading

import etcd3
from steps import step

client = etcd3.client(host=sys.argv[1], port=int(sys.argv[2]), timeout=20)


def pairs(found):
    return [(value, metadata.key, metadata.version, metadata.mod_revision) for value, metadata in found]


def main():
    step("status", lambda: [client.status().version.split(".")[0], client.status().leader.name])
    step("members", lambda: [[member.name, len(list(member.client_urls))] for member in client.members])
    step("put", lambda: client.put("color", "red").header.revision)
    step("put with prev_kv", lambda: client.put("color", "green", prev_kv=True).prev_kv.value)
    step("get", lambda: pairs([client.get("color")]))
    step("get a missing key", lambda: client.get("nothing"))
    step("create", lambda: [client.put_if_not_exists("color", "x"), client.put_if_not_exists("shape", "round")])
    step("replace", lambda: [client.replace("color", "red", "x"), client.replace("color", "green", "blue")])
    step("all, sorted", lambda: pairs(client.get_all(sort_order="descend", sort_target="key")))
    step("range", lambda: pairs(client.get_range("c", "d")))
    transactions()
    leases()
    watches()
    maintenance()


def transactions():
    t = client.transactions
    compare = [t.value("color") == "blue", t.version("shape") > 0, t.create("none") == "0"]
    success = [t.put("color", "white"), t.get("shape"), t.delete("none")]
    step("txn", lambda: client.transaction(compare=compare, success=success, failure=[])[0])
    step("txn that fails", lambda: client.transaction([t.version("color") == 1], [], [t.get("color")])[0])
    step("txn with a duplicate key", lambda: client.transaction([], [t.put("twice", "1"), t.put("twice", "2")], []))


def leases():
    lease = client.lease(60)
    client.put("leased", "x", lease=lease)
    step("keys of a lease", lambda: list(lease.keys))
    step("time left", lambda: [50 < lease.remaining_ttl <= 60, lease.granted_ttl])
    step("refresh", lambda: [response.TTL for response in lease.refresh()])
    step("revoke", lambda: [lease.revoke(), client.get("leased")])
    lock, rival = client.lock("door", ttl=60), client.lock("door", ttl=60)
    step("lock", lambda: [lock.acquire(), lock.is_acquired(), rival.is_acquired()])
    step("unlock", lambda: [lock.release(), rival.acquire()])


def watches():
    events, cancel = client.watch_prefix("seen/")
    for value in ["1", "2"]:
        client.put("seen/a", value)
    client.delete("seen/a")
    step("watch", lambda: [[type(event).__name__, event.key, event.value] for event in (next(events) for _ in range(3))])
    cancel()
    waiting = threading.Timer(0.1, lambda: client.put("once", "1"))
    waiting.start()
    step("watch once", lambda: client.watch_once("once", timeout=10).value)
    waiting.join()
    step("watch timeout", lambda: client.watch_once("never", timeout=0.2))


def maintenance():
    revision = client.get("color")[1].response_header.revision
    step("compact", lambda: client.compact(revision))
    step("compact again", lambda: client.compact(revision))
    outcome = queue.Queue()
    client.add_watch_callback("color", outcome.put, start_revision=1)
    step("watch a compacted revision", lambda: type(outcome.get(timeout=10)).__name__)
    step("alarms", lambda: [list(client.list_alarms()), len(list(client.create_alarm())), len(list(client.disarm_alarm()))])
    step("defragment", lambda: client.defragment())
    step("hash", lambda: client.hash() > 0)
    copy = io.BytesIO()
    step("snapshot", lambda: [client.snapshot(copy), len(copy.getvalue()) > 10000])


main()
client.close()
