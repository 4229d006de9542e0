"""Makes grpcio calls on command. caller.ts documents the line protocol. Usage: caller.py HOST:PORT"""
import queue
import sys
import threading
from base64 import b64decode, b64encode

import grpc

channel = grpc.insecure_channel(sys.argv[1])
calls = {}
requests = {}
output_lock = threading.Lock()


def emit(*words):
    with output_lock:
        print(*words, flush=True)


def emit_message(number, message):
    emit(number, "message", b64encode(message).decode())


def emit_end(number, call):
    calls.pop(number, None)
    requests.pop(number, None)
    emit(number, "end", call.code().value[0], call.details())


def on_done(number, call):
    if call.code() is grpc.StatusCode.OK:
        emit_message(number, call.result())
    emit_end(number, call)


def unary(number, path, deadline_ms, message):
    method = channel.unary_unary(path)
    call = method.future(b64decode(message), timeout=int(deadline_ms) / 1000)
    calls[number] = call
    call.add_done_callback(lambda call: on_done(number, call))


def read(number, call):
    try:
        for message in call:
            emit_message(number, message)
    except grpc.RpcError:
        pass  # the exception is the call itself, whose status is reported below
    emit_end(number, call)


def open_stream(number, path):
    requests[number] = queue.SimpleQueue()
    calls[number] = channel.stream_stream(path)(iter(requests[number].get, None))
    threading.Thread(target=read, args=(number, calls[number]), daemon=True).start()


def send(number, message):
    requests[number].put(b64decode(message))


def cancel(number):
    call = calls.get(number)
    # The call may already have ended.
    if call is not None:
        call.cancel()


VERBS = {"unary": unary, "open": open_stream, "send": send, "cancel": cancel}
for line in sys.stdin:
    verb, *words = line.rstrip("\n").split(" ")
    VERBS[verb](*words)
