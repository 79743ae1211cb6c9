"""This module draws a configuration. Each choice may use the choices above it, and --set overrides it."""
import random
import types

from kit import where
from randomized import choice

# The test gives each database a role. QUEUE and CACHE may have limits of their own.
MAIN, QUEUE, CACHE, SCRATCH, OTHER_SCRATCH, FLUSHED = range(6)
MODELED = (MAIN, QUEUE, CACHE)  # The model must know of every flush of these databases.
STATE = 15  # Sources reserve this database.
CLOCK_SLACK_MS = 100


class Config(types.SimpleNamespace):
    """A Config has an attribute for each choice. A choice named section__key is passed to the nodes as a setting."""

    def __init__(self, seed, forced):
        super().__init__(**forced)
        for name, function in choice.items():
            if name not in forced:  # With separate generators, a new choice does not change the others.
                rng = random.Random(f"{seed} {name}")
                setattr(self, name, function(rng, self) if function.applies_to(self) else None)

    def __str__(self):
        return " ".join(f"{name.replace('__', '.').replace('_DOT_', '.')}={value}"
                        for name, value in vars(self).items() if value is not None)

    @property
    def has_wal(self):
        return self.mode in ("log", "cluster")

    @property
    def has_peers(self):
        return self.mode in ("cluster", "cache")

    @property
    def source_names(self):
        return [] if not self.sources else ["feed", "rows"] if self.source_DOT_rows__write else ["feed"]

    def of_source(self, name, key):
        return getattr(self, f"source_DOT_{name}__{key}")

    def feed_lateness_ms(self):
        """Returns the time for which the source `feed` may serve a row after it has changed."""
        def ms(key):
            return int(self.of_source("feed", key).removesuffix("ms"))
        if self.source_DOT_feed__listen == "true":
            return ms("max_staleness") + ms("stale_for") + CLOCK_SLACK_MS
        # The time to live begins at the end of a load, whose claim outlasts the timeout by a second.
        return max(ms("ttl") + ms("stale_for"), ms("absent_ttl")) + ms("timeout") + 1000 + CLOCK_SLACK_MS

    def settings(self):
        return {name: value for name, value in vars(self).items() if "__" in name}

    def machine(self, rng):
        """Returns the threads for one start of a node, and the partitions that they get with more memory."""
        n_threads = self.server__threads or thread_count(rng)
        n_partitions = None if self.mode == "cache" else 16 if n_threads <= 4 else 32 if n_threads <= 8 else 64
        return {"server__threads": n_threads, "storage__partitions": getattr(self, "storage__partitions", n_partitions)}

    def evicts(self, db, has_ttl=False):
        policy = getattr(self, f"database_DOT_{db}__policy", None) or self.eviction__policy
        return policy != "none" and (has_ttl or not policy.startswith("volatile-"))


def plugins_of(kind):
    return sorted(path.stem.removeprefix(f"{kind}_") for path in (where.build() / "plugins").glob(f"{kind}_*.so"))


def thread_count(rng):
    return rng.choice((1, 2, rng.randint(3, 15), rng.randint(3, 8), 16))


def evicting_policy(rng):
    return rng.choice([name for name in plugins_of("eviction") if name not in ("none", "ttl")])


@choice
def mode(rng, config):
    return rng.choice(("memory", "log", "cluster", "cluster", "cache"))


@choice
def nodes(rng, config):
    return rng.choice((3, 3, 4)) if config.has_peers else 1


@choice
def cgroup_mib(rng, config):
    return 256 if rng.random() < (0.3 if config.has_peers else 0.6) else 0


@choice
def database_limits(rng, config):
    return rng.randrange(2)


@choice(when=lambda config: not hasattr(config, "server__threads"))
def unequal_threads(rng, config):
    """With 1, each start of each node draws its own number of threads."""
    return rng.choice((0, 1, 1))


@choice(when=lambda config: not config.unequal_threads)
def server__threads(rng, config):
    return thread_count(rng)


@choice(when=lambda config: not config.cgroup_mib)
def storage__max_memory(rng, config):
    return f"{rng.choice((16, 24) if config.has_peers else (16, 32, 64))}MiB"


@choice
def storage__backend(rng, config):
    return rng.choice(["file", *plugins_of("storage")]) if rng.random() < 0.35 else None


@choice(when=lambda config: config.storage__backend)
def storage__max_stored(rng, config):
    return f"{rng.choice((16, 48) if config.has_peers else (32, 256))}MiB"


@choice
def storage__compress(rng, config):
    return rng.choice((None, None, "lz4"))


@choice
def eviction__policy(rng, config):
    policy = evicting_policy(rng)
    return policy if config.mode == "cache" else rng.choice((policy, policy, policy, "none", "none", "volatile-lru"))


@choice(when=lambda config: config.database_limits)
def database_DOT_1__max_memory(rng, config):
    return "4MiB"


@choice(when=lambda config: config.database_limits and config.mode != "cache")
def database_DOT_1__policy(rng, config):
    return "none"


@choice(when=lambda config: config.has_peers)
def database_DOT_1__sharded(rng, config):
    return rng.choice((None, None, "false"))


@choice(when=lambda config: config.database_limits)
def database_DOT_2__max_memory(rng, config):
    return f"{rng.choice((2, 6))}MiB"


@choice(when=lambda config: config.database_limits)
def database_DOT_2__policy(rng, config):
    return evicting_policy(rng)


@choice
def server__transaction_max(rng, config):
    return rng.choice((None, "4MiB"))


@choice
def server__command_timeout(rng, config):
    """An endless script uses a processor for this long."""
    return rng.choice(("500ms", "1s", "2s"))


@choice
def server__script_busy_after(rng, config):
    return rng.choice((None, "200ms"))


@choice
def server__keyspace_events(rng, config):
    return rng.choice((None, "KEA"))


@choice(when=lambda config: config.has_wal)
def cluster__groups(rng, config):
    return rng.choice((1, 1, 2, 4, 8))


@choice(when=lambda config: config.mode == "cluster")
def cluster__election_timeout(rng, config):
    return rng.choice(("500ms", "1s"))


@choice(when=lambda config: config.has_wal)
def persistence__sync(rng, config):
    """A killed process loses no write with any of these values."""
    return rng.choice(("always", "interval", "never"))


@choice(when=lambda config: config.has_wal)
def persistence__segment_size(rng, config):
    return rng.choice(("1MiB", "8MiB"))


@choice(when=lambda config: config.has_wal)
def snapshot__wal_size(rng, config):
    return rng.choice((None, "8MiB"))


@choice(when=lambda config: config.has_wal)
def snapshot__rate(rng, config):
    """A slow snapshot overlaps with more events."""
    return rng.choice((None, "16MiB" if config.has_peers else "64MiB"))


@choice
def protocol_DOT_memcached__database(rng, config):
    return rng.choice(MODELED)


@choice
def sources(rng, config):
    """database.py describes the two sources, `feed` and `rows`."""
    return int(rng.random() < 0.45)


@choice(when=lambda config: config.sources and config.has_wal)
def source_DOT_rows__write(rng, config):
    return rng.choice(("behind", "behind", "through", "through", None))


def source_choice(key, values, names=("feed", "rows")):
    """Adds a choice of one key to each of these sources. `values` may be a function of the source's earlier choices."""
    for name in names:
        def draw(rng, config, name=name):
            return rng.choice(values(name, lambda other: config.of_source(name, other)) if callable(values) else values)
        draw.__name__ = f"source_DOT_{name}__{key}"
        choice(draw, when=lambda config, name=name: name in config.source_names)


source_choice("prefix", lambda name, _: (f"{name}:", f"{name}:{{id}}"))
source_choice("database", (MAIN, *MODELED))
source_choice("type", ("string", "hash"), ["feed"])
source_choice("delete_rows", ("true", "false"), ["rows"])
source_choice("backlog_max", (None, None, "256KiB"), ["rows"])
source_choice("listen", lambda name, _: ("true", "true", "false") if name == "feed" else ("true", "false", "false"))
source_choice("max_staleness", ("500ms", "2000ms"))
source_choice("ttl", lambda name, chosen: ("500ms", "2000ms") if name == "feed" and chosen("listen") == "false"
              else ("500ms", "2000ms", "300000ms", "0ms"))
source_choice("refresh_after", lambda _, chosen: (None,) if chosen("ttl") == "0ms" else (None, "300ms"))
source_choice("absent_ttl", ("200ms", "4000ms"))
source_choice("stale_for", ("0ms", "0ms", "2000ms"))
source_choice("timeout", ("1000ms", "2000ms"))
source_choice("threads", (1, 2, 3))
source_choice("batch_max", (None, 4))
