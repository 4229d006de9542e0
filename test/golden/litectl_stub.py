"""
Stub for litectl in a replay: `litectl_stub.py SOCKET PROGRAM... -- ARGUMENTS`. Forwards short commands to the resident litectl that
listens on SOCKET, so that they are as fast as with etcdctl. For any other command it executes PROGRAM.
"""
import _socket  # importing socket would double the startup time
import os
import sys

SHORT = {
    'alarm', 'auth', 'compaction', 'defrag', 'del', 'downgrade', 'endpoint',
    'get', 'lease', 'member', 'move-leader', 'put', 'role', 'snapshot', 'user', 'utl',
}
READS_OR_WAITS = {('user', 'add'), ('user', 'passwd'), ('lease', 'keep-alive')}
# These flags can prompt for a password, wait for an unreachable address, or change process-wide logging.
FLAGS_NEEDING_A_PROCESS = ('--user', '--endpoints', 'timeout', '--debug')


def is_short(arguments):
    """Whether a command exits on its own and needs only its arguments, the environment and files."""
    if arguments[:1] == ['--user'] and ':' in arguments[1]:
        arguments = arguments[2:]
    if not arguments or arguments[0] not in SHORT or tuple(arguments[:2]) in READS_OR_WAITS:
        return False
    if any(os.isatty(stream) for stream in range(3)) or any(flag in word for word in arguments for flag in FLAGS_NEEDING_A_PROCESS):
        return False
    if any(name.startswith('ETCDCTL_') and name != 'ETCDCTL_ENDPOINTS' for name in os.environ):
        return False
    # A put without a value reads it from stdin.
    return arguments[0] != 'put' or len([word for word in arguments if not word.startswith('-')]) == 3


def forward(path, arguments):
    """
    Returns the exit code, stdout and stderr of a command. The request is the NUL-separated working directory, argument count,
    arguments and environment. The response is a line with the exit code and the length of stdout, followed by stdout and stderr.
    """
    environment = [b'%s=%s' % pair for pair in os.environb.items()]
    request = [os.getcwdb(), b'%d' % len(arguments), *map(os.fsencode, arguments), *environment]
    resident = _socket.socket(_socket.AF_UNIX)
    resident.connect(path)
    resident.sendall(b'\0'.join(request))
    resident.shutdown(_socket.SHUT_WR)
    response = b''.join(iter(lambda: resident.recv(1 << 16), b''))
    head, written = response.split(b'\n', 1)
    code, length = map(int, head.split())
    return code, written[:length], written[length:]


def main():
    path, *rest = sys.argv[1:]
    end = rest.index('--')
    program, arguments = rest[:end], rest[end + 1:]
    if not is_short(arguments):
        os.execv(program[0], program + arguments)
    code, *written = forward(path, arguments)
    for stream, data in enumerate(written, 1):
        with open(stream, 'wb', closefd=False) as out:
            out.write(data)
    sys.exit(code)


main()
