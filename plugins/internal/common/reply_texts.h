/* loomctl acts on these parts of the replies of internal plugins (tools/loomctl/client/refusal.c).
 * core/command/pending_reply.h and command.h define those of the core.
 *
 * A change of a text breaks the loomctl of an earlier release. The rest of a message may change. */
#ifndef PLUGINS_INTERNAL_COMMON_REPLY_TEXTS_H
#define PLUGINS_INTERNAL_COMMON_REPLY_TEXTS_H

/* These texts begin an error, after the code ERR. */
#define REPLY_CANNOT_DUMP "cannot dump a value of type "
#define REPLY_CLUSTER_WIDE "cluster-wide setting: "
#define REPLY_NO_MEMBERSHIP_LEADER                                                                 \
    "cannot change the membership: the membership group has no reachable leader"
#define REPLY_RESERVED_DATABASE "database %u is reserved for the state of sources"

/* This text begins an error, and includes its code. */
#define REPLY_UNCOMMITTED "UNCERTAIN the change was proposed"

/* These are values of the field origin_kind of LOOM.CONFIG. The field origin is for people. */
#define ORIGIN_DEFAULT "default"
#define ORIGIN_FILE "file"
#define ORIGIN_CONFIG_SET "CONFIG SET"
#define ORIGIN_UNAPPLIED "unapplied" /* The node does not use the value of its cluster. */

#endif
