/* archive_private.h - inside archive*.c: the heads in the stream, drawn in README.md. */
#ifndef TOOLS_LOOMCTL_ARCHIVE_PRIVATE_H
#define TOOLS_LOOMCTL_ARCHIVE_PRIVATE_H

#include <string.h>

#include "core/base/pack.h"
#include "tools/loomctl/archive.h"

#define ARCHIVE_MARK "LOOMBACK"
#define ARCHIVE_VERSION 1u
#define ARCHIVE_HEAD_BYTES 28u          /* mark, version, members, bytes, crc */
#define ARCHIVE_MEMBER_HEAD_BYTES 16u   /* mark, name's length, bytes; then the name, then a crc */
#define ARCHIVE_PIECE_HEAD_BYTES 8u     /* length, crc of length and bytes; then the bytes */
#define ARCHIVE_END_BYTES 20u           /* mark, members, bytes, crc */
#define ARCHIVE_MEMBER_MARK 0x424d454du /* "MEMB" */
#define ARCHIVE_END_MARK 0x4c494154u    /* "TAIL" */

#endif
