"""Runs the steps of a Python client scenario. Prints each result as a line of JSON, without server-specific fields."""
import json

# Fields that differ between any two servers.
SERVER_SPECIFIC = {"cluster_id", "member_id", "raft_term", "lease", "lease_id", "id", "ID"}


def to_json(value):
    """Converts a value to a JSON-serializable form."""
    if isinstance(value, dict):
        return {str(name): to_json(member) for name, member in value.items() if name not in SERVER_SPECIFIC}
    if isinstance(value, (list, tuple)):
        return [to_json(item) for item in value]
    if isinstance(value, bytes):
        return value.decode("latin-1")
    return value if value is None or isinstance(value, (str, int, float)) else type(value).__name__


def error_message(error):
    """Returns the server's error message. litecd's JSON errors have more fields than etcd 3.5's, so only the message is compared."""
    text = error.details() if hasattr(error, "details") else getattr(error, "detail_text", None)
    return json.loads(text)["message"] if text and text.startswith("{") else text


def step(name, work):
    """Calls work() and prints its result or exception. Returns the result, or None after an exception."""
    try:
        result = work()
        print(json.dumps([name, to_json(result)], sort_keys=True), flush=True)
        return result
    except Exception as error:  # exceptions are compared too
        print(json.dumps([name, "raises " + type(error).__name__, error_message(error)]), flush=True)
        return None
