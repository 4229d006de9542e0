"""python-etcd3 with small and large values from many threads, in plaintext or TLS. Usage: values_scenario.py HOST PORT [CA_FILE]"""
import sys
from concurrent.futures import ThreadPoolExecutor

import etcd3
from steps import step

host, port, *ca_file = sys.argv[1:]
client = etcd3.client(host=host, port=int(port), ca_cert=ca_file[0] if ca_file else None, timeout=20)

CALLS = 200
LARGE = 1 << 20


def make_value(number):
    """Every fiftieth value is large."""
    return str(number) * (LARGE // len(str(number)) if number % 50 == 0 else 1)


def put_and_get(number):
    client.put(f"python/{number:03}", make_value(number))
    return client.get(f"python/{number:03}")[0].decode() == make_value(number)


def main():
    events, cancel = client.watch_prefix("python/")
    with ThreadPoolExecutor(16) as threads:
        step("values read back", lambda: sum(threads.map(put_and_get, range(CALLS))))
    step("values seen by the watch", lambda: len({next(events).key for _ in range(CALLS)}))
    cancel()
    step("too large", lambda: client.put("python/large", "x" * 1_600_000))
    step("get after the error", lambda: client.get("python/001")[0])


main()
client.close()
