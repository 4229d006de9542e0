"""
behind-proxy.py PROXY... -- SERVER... : execs the server and starts `litecd grpc-proxy` on the server's client port.

The server listens on the same port of 127.0.0.2 but still advertises the original address, so clients that discover the member
reach its proxy. The proxy is killed when the server exits. A server with TLS or several client URLs gets no proxy. Linux only.
"""
import ctypes
import os
import re
import signal
import subprocess
import sys

PR_SET_PDEATHSIG = 1

at = sys.argv.index("--")
proxy, server = sys.argv[1:at], sys.argv[at + 1 :]
if "--listen-client-urls" in server:
    at = server.index("--listen-client-urls")
    server[at : at + 2] = ["=".join(server[at : at + 2])]
urls = [word for word in server if word.startswith("--listen-client-urls=")]
plain = re.fullmatch(r"--listen-client-urls=http://127\.0\.0\.1:([1-9]\d*)", urls[-1]) if urls else None
if plain:
    port = plain[1]
    server.append(f"--listen-client-urls=http://127.0.0.2:{port}")
    flags = [f"--listen-addr=127.0.0.1:{port}", f"--endpoints=127.0.0.2:{port}", "--advertise-client-url=", "--max-send-bytes=100000000"]
    subprocess.Popen(
        [*proxy, "grpc-proxy", "start", *flags],
        preexec_fn=lambda: ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL),
    )
os.execvp(server[0], server)
