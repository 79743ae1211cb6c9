"""This module connects to a node with redis-py."""
import redis


def client(node, **how):
    return redis.Redis(host="127.0.0.1", port=node.port, socket_timeout=30, **how)


def raises(words, call, *args, **how):
    try:
        call(*args, **how)
    except redis.RedisError as error:
        assert words in str(error), f"expected '{words}' in '{error}'"
        return error
    raise AssertionError(f"expected an error with '{words}'")
