"""
A leader candidate of a PostgreSQL cluster: Patroni's etcd layer in a loop, without PostgreSQL. Prints each distinct event once,
on its own line. Usage: patroni_candidate.py NAME HOST:PORT
"""
import sys

from patroni.dcs import get_dcs

name, endpoint = sys.argv[1:3]
dcs = get_dcs({
    "scope": "demo", "name": name, "ttl": 3, "loop_wait": 1, "retry_timeout": 3,
    "etcd3": {"hosts": [endpoint]},
})
printed = set()


def print_once(line):
    if line not in printed:
        print(line, flush=True)
    printed.add(line)


def run_cycle():
    """Runs one iteration of the HA loop and returns whether this candidate is the leader."""
    cluster = dcs.get_cluster()
    if cluster.is_unlocked():
        if not dcs.attempt_to_acquire_leader():
            return False
        if cluster.initialize is None:
            dcs.initialize(create_new=True, sysid="7")
        print_once("leads")
        return True
    print_once("sees " + ", ".join(sorted(member.name for member in cluster.members)))
    if cluster.leader.name == name:
        return dcs.update_leader(cluster.last_lsn + 1)
    if cluster.last_lsn > 0:
        print_once("follows %s of cluster %s" % (cluster.leader.name, cluster.initialize))
    return False


while True:
    leads = run_cycle()
    dcs.touch_member({"role": "master" if leads else "replica", "state": "running"})
    # Patroni's watch wakes the followers when the leader changes or advances its LSN.
    if dcs.watch(None, dcs.loop_wait) and not leads:
        print_once("woken by the watch")
