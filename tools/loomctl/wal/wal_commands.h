/* These loomctl commands work on the files in a node's data directory. struct ctl_command in args.h
 * describes their common signature.
 *
 * None of them connects to a node. `wal verify` and `wal show` change nothing, and may run beside a
 * node. `wal repair` needs exclusive access to the directory. */
#ifndef TOOLS_LOOMCTL_WAL_WAL_COMMANDS_H
#define TOOLS_LOOMCTL_WAL_WAL_COMMANDS_H

#include "tools/loomctl/cli/args.h"

/* wal_run_verify() implements `loomctl wal verify [DIR | FILE]`. For a directory it prints one line
 * per WAL segment, snapshot and fault. For a file it verifies a backup. It returns LOOM_E_CORRUPT,
 * with a remedy in the message, if anything is damaged. */
int wal_run_verify(struct link *link, const struct ctl_args *args, struct error *error);
/* wal_run_repair() implements `loomctl wal repair DIR --truncate-at SEGMENT:OFFSET [--yes]`. It
 * prints the data that would be lost, asks for confirmation, and truncates the WAL. It returns
 * LOOM_E_STATE for an intact frame if the files no longer hold the state before that frame. */
int wal_run_repair(struct link *link, const struct ctl_args *args, struct error *error);
/* wal_run_show() implements `loomctl wal show [DIR] [--group N] [--start POSITION] [--limit N]`. */
int wal_run_show(struct link *link, const struct ctl_args *args, struct error *error);

/* wal_dir_of_args() returns the data directory of the command line, or else of the environment. */
const char *wal_dir_of_args(const struct ctl_args *args);
/* wal_lock_dir() locks the data directory, and returns a descriptor for disk_unlock().
 * Errors: LOOM_E_BUSY with the pid that holds the lock, LOOM_E_IO. */
int wal_lock_dir(const char *dir, struct error *error);
/* wal_parse_position() parses "0000000000000004.dat:8192" or "4:8192". The segment number is
 * hexadecimal, as in the file name. Invalid text gives LOOM_E_CONFIG. */
int wal_parse_position(const char *text, uint64_t *ret_segment, uint64_t *ret_offset,
                       struct error *error);

#endif
