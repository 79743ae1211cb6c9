/* These constants define the layout of an archive: a header, the members, and a trailer. Each
 * member is a member header followed by chunks. All integers are little-endian. */
#ifndef TOOLS_LOOMCTL_BACKUP_ARCHIVE_PRIVATE_H
#define TOOLS_LOOMCTL_BACKUP_ARCHIVE_PRIVATE_H

#include "plugins/common/pack.h"
#include "tools/loomctl/backup/archive.h"

#define ARCHIVE_MAGIC "LOOMBACK"
#define ARCHIVE_VERSION 2u
/* The header has the magic string, the version, the number of members, their total size and a
 * CRC. */
#define ARCHIVE_HEADER_BYTES 28u
/* A member header has a magic number, the name's length and the member's size. The name and a CRC
 * follow it. */
#define ARCHIVE_MEMBER_HEADER_BYTES 16u
/* A chunk header has the data's length, and a CRC of the length and the data. The data follows
 * it. */
#define ARCHIVE_CHUNK_HEADER_BYTES 8u
/* The trailer has a magic number, the number of members, their total size and a CRC. */
#define ARCHIVE_TRAILER_BYTES 20u
#define ARCHIVE_MEMBER_MAGIC 0x424d454du  /* "MEMB" */
#define ARCHIVE_TRAILER_MAGIC 0x4c494154u /* "TAIL" */

#endif
