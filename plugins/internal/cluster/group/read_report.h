/* A follower serves the reads of READONLY connections without contacting the leader. It reports
 * their keys afterwards, because the leader's eviction policy chooses the victims.
 *
 *   a read hits or misses (store/observer.h) -> a list of its partition -> the group's leader
 *
 * A report is an ASK frame (follower.h) with the term READ_REPORT_TERM, which no leader has. Its
 * number is READ_REPORT_HITS or READ_REPORT_MISSES. The leader sends no response. Reports may be
 * lost.
 *
 * A read never wakes the cluster thread. That thread sends the lists whenever it runs, which it
 * does for every new log entry. Reports are thus frequent while the leader evicts.
 *
 * The leader's cluster thread queues the keys of each ASK frame as a whole, and does not look at
 * them. An I/O thread passes them to the policy before it becomes a worker, so that a miss precedes
 * the write that fills the key. A thread is woken only for many keys, or after 10 ms. At most 1 MiB
 * of keys waits, and further reports are dropped.
 *
 * Cost: A node reports about 300,000 hits and 300,000 misses per second in full, divided equally
 * among its partitions. Above that rate it reports a random sample. The lists hold at most 6 MiB
 * plus two keys per partition. Nothing is recorded before the node's first READONLY read.
 * Thread: The cluster thread, with no lock held, unless stated otherwise. */
#ifndef PLUGINS_INTERNAL_CLUSTER_GROUP_READ_REPORT_H
#define PLUGINS_INTERNAL_CLUSTER_GROUP_READ_REPORT_H

#include "core/base/error.h"
#include "plugins/common/pack.h"

#define READ_REPORT_TERM 0u
enum { READ_REPORT_HITS, READ_REPORT_MISSES };
#define READ_KEY_HEAD_BYTES 3u /* The size of a packed key without its name. */

struct cluster;
struct submit_queue;

/* These two functions run during startup and shutdown, while no command runs. */
int read_report_open(struct cluster *c, struct error *error);
void read_report_close(struct cluster *c);
/* read_report_enable() starts the recording of reads, unless it has already started. Any thread may
 * call it, with no partition locked. */
void read_report_enable(struct cluster *c, uint64_t unix_ms);
/* read_report_poll() sends the recorded keys, and wakes a thread for the queued keys. It returns
 * the time at which it should run again. */
uint64_t read_report_poll(struct cluster *c, uint64_t now_ms);

/* read_report_pack_key() appends a key of at most STORE_KEY_MAX bytes to an ASK frame. */
void read_report_pack_key(struct pack *p, uint8_t db, struct loom_slice name);
/* read_report_add() queues a copy of the keys of an ASK frame. */
void read_report_add(struct cluster *c, struct loom_slice keys, bool are_misses);
/* read_report_record() passes the queued keys to the eviction policy. It skips the keys whose
 * partition a slow command holds, and the rest of a malformed report. Any I/O thread may call it,
 * with no lock held. */
void read_report_record(struct submit_queue *queue);

#endif
