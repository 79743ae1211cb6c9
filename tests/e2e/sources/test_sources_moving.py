"""This suite tests that pending writes survive the operations that move data between nodes and Raft groups."""
import pytest

from kit.cluster import Cluster, lead
from kit.contents import ask
from kit.durable import Durable
from kit.loomctl import outputs
from kit.settle import settle
from kit.source_table import Table, total
from kit.until import until


@pytest.mark.elections("2s")
@pytest.mark.long
@pytest.mark.timeout(180)
def test_a_backlog_survives_a_restore_new_members_and_a_split(scene):
    table, rows = Table(scene), {str(i): str(i) * 300 for i in range(200)}
    section, file = table.section(write="behind"), scene.directory / "backup"
    table.stop()
    node = Durable(scene, cluster__groups=2, **section).start()
    ask(node.wire(), "MSET", *(word for name, value in rows.items() for word in (f"t:{name}", value)))
    outputs("backup", file, port=node.port)
    node.kill()
    cluster = Cluster(scene, persistence__sync="never", **section)
    outputs("restore", file, cluster.directory_of(0))
    cluster.start(0)
    cluster.ready().kill(0)
    wire = cluster.start_all().calm(60).nodes[1].wire(limit_s=60)
    until(lambda: wire.ask("LOOM.CLUSTER", "GROUPS", 4) == "OK"
          and all(len(cluster.status(i)["leaders"]) == 4 for i in range(3)), "all splits", 90)
    lead(cluster, 1)
    cluster.kill(0)
    until(lambda: total(cluster.nodes, "source_t_backlog_keys") == 2 * len(rows), "both nodes to have the backlog")
    table.start()
    settle(*cluster.nodes)
    assert table.rows() == rows
