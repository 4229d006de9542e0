"""
Stub for litecd in a replay: `litecd_stub.py SOCKET FLAGS...`. The process that listens on SOCKET runs the member until
this stub exits. On SIGTERM the stub stops the member and then exits.
"""
import _signal
import _socket  # importing socket and signal would double the startup time
import sys

path, *flags = sys.argv[1:]
resident = _socket.socket(_socket.AF_UNIX)
resident.connect(path)
resident.sendall('\0'.join(flags).encode() + b'\n')
_signal.signal(_signal.SIGTERM, lambda *_: resident.shutdown(_socket.SHUT_WR))
while log := resident.recv(1 << 16):
    sys.stderr.buffer.write(log)
    sys.stderr.flush()
