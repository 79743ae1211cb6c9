"""This package is the randomized test of real processes, which scripts/test-random runs.

A seed draws a configuration, and the order and the arguments of everything that follows. To extend the test, add one
function with one of these decorators to the module that is named beside it:

    @choice     configurations.py   f(rng, config) returns one value of the configuration.
    @workload   workloads.py        f(run, client) is a generator with a thread of its own. It yields after each step.
    @greedy     greedy_clients.py   f(run, client) tries once to exhaust a node.
    @operation  operations.py       f(run, client) does the work of an operator, and checks the result.
    @fault      faults.py           f(run, client) injects a fault, and ends it.
    @outage     database.py         f(run, client) injects a fault of the sources' database, and ends it.
    @check      checks.py           f(run, client) checks the nodes after all clients and faults have ended.

Workloads, greedy clients, operations, faults and outages run at the same time. A function fails the seed by raising an
exception, and returns False if it had nothing to do. Its random numbers come from client.rng. An argument such as
`when=lambda config: config.has_wal` restricts a function to some configurations. The clients of sources are together in
sources.py, and those of the memcached port in memcached.py. plugin_life.py has the operation on a third-party plugin.
"""


class Registry(dict):
    """A Registry is a decorator that collects functions by name."""

    def __call__(self, function=None, *, when=lambda config: True):
        if function is None:
            return lambda function: self(function, when=when)
        function.applies_to = when
        self[function.__name__] = function
        return function


choice, workload, greedy, operation, fault, outage, check = (Registry() for _ in range(7))
