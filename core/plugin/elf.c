/* This file validates the ELF headers and the build stamp of a plugin file (see elf.h). */
#include "core/plugin/elf.h"

#include <errno.h>
#include <fcntl.h>
#include <link.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "core/base/crc32c.h"

#define PROGRAM_HEADERS_MAX 64 /* A typical shared object has about ten. */

/* The linker defines this symbol as the ELF header of the running executable. A plugin must have
 * the same class, byte order and machine. */
extern const ElfW(Ehdr) __ehdr_start __attribute__((visibility("hidden")));

static int read_at(int fd, void *at, size_t bytes, uint64_t offset, struct error *error)
{
    for (size_t done = 0; done < bytes;) {
        ssize_t n = pread(fd, (char *)at + done, bytes - done, (off_t)(offset + done));

        if (n > 0) done += (size_t)n;
        else if (n == 0)
            return error_set(error, LOOM_E_CONFIG,
                             "the file was truncated while it was being read");
        else if (errno != EINTR)
            return error_set(error, LOOM_E_IO, "the file cannot be read: %s", strerror(errno));
    }
    return 0;
}

static bool inside(uint64_t offset, uint64_t bytes, uint64_t size)
{
    return offset <= size && bytes <= size - offset;
}

static int check_header(const ElfW(Ehdr) * header, uint64_t size, struct error *error)
{
    const ElfW(Ehdr) *own = &__ehdr_start;

    if (header->e_ident[EI_CLASS] != own->e_ident[EI_CLASS] ||
        header->e_ident[EI_DATA] != own->e_ident[EI_DATA] || header->e_machine != own->e_machine)
        return error_set(
            error, LOOM_E_CONFIG,
            "the file is built for another machine architecture (ELF machine %u, expected %u)",
            header->e_machine, own->e_machine);
    if (header->e_type != ET_DYN)
        return error_set(error, LOOM_E_CONFIG,
                         "the file is an ELF file, but not a shared object: link it with -shared");
    if (header->e_phentsize != sizeof(ElfW(Phdr)) || header->e_phnum == 0 ||
        header->e_phnum > PROGRAM_HEADERS_MAX)
        return error_set(error, LOOM_E_CONFIG, "the file has an invalid ELF program header table");
    if (!inside(header->e_phoff, (uint64_t)header->e_phnum * sizeof(ElfW(Phdr)), size))
        return error_set(error, LOOM_E_CONFIG,
                         "the file is truncated: its program headers are missing");
    if (header->e_shoff != 0 &&
        !inside(header->e_shoff, (uint64_t)header->e_shnum * header->e_shentsize, size))
        return error_set(
            error, LOOM_E_CONFIG,
            "the file is truncated: its section headers are missing (its size is %llu bytes)",
            (unsigned long long)size);
    return 0;
}

static int check_segments(const ElfW(Phdr) * segments, size_t n, uint64_t size, struct error *error)
{
    bool dynamic = false, loaded = false;

    for (size_t i = 0; i < n; i++) {
        if (segments[i].p_type == PT_NULL) continue;
        if (!inside(segments[i].p_offset, segments[i].p_filesz, size) ||
            (segments[i].p_type == PT_LOAD && segments[i].p_memsz < segments[i].p_filesz))
            return error_set(error, LOOM_E_CONFIG,
                             "the file is truncated: ELF segment %zu extends beyond its end", i);
        dynamic |= segments[i].p_type == PT_DYNAMIC;
        loaded |= segments[i].p_type == PT_LOAD;
    }
    if (!dynamic || !loaded)
        return error_set(error, LOOM_E_CONFIG,
                         "the file is an ELF file, but not a shared object: it lacks a loadable or "
                         "dynamic segment");
    return 0;
}

/* This is the layout of the build stamp's ELF note in the file. */
struct stamp_note {
    ElfW(Nhdr) header;
    char owner[12], build_id[ELF_BUILD_ID_BYTES];
    uint32_t checksum;
};

static bool find_stamp(int fd, const ElfW(Phdr) * segment, struct elf_stamp *ret)
{
    const uint64_t end = segment->p_offset + segment->p_filesz;
    struct stamp_note note;

    for (uint64_t at = segment->p_offset; at + sizeof note <= end;) {
        if (read_at(fd, &note, sizeof note, at, NULL) != 0) return false;
        if (note.header.n_type == ELF_STAMP_VERSION &&
            memcmp(note.owner, ELF_STAMP_OWNER, sizeof ELF_STAMP_OWNER) == 0) {
            *ret =
                (struct elf_stamp){.stored_checksum = note.checksum,
                                   .checksum_offset = at + offsetof(struct stamp_note, checksum)};
            memcpy(ret->build_id, note.build_id, sizeof note.build_id);
            return true;
        }
        at += sizeof note.header + (note.header.n_namesz + 3ull) / 4 * 4 +
              (note.header.n_descsz + 3ull) / 4 * 4;
    }
    return false;
}

/* sum_segment() adds one segment to the checksum. Two parts are treated as zeros: the stored
 * checksum itself, and the ELF header, which strip(1) modifies. */
static int sum_segment(int fd, const ElfW(Phdr) * segment, struct elf_stamp *stamp,
                       struct error *error)
{
    const uint64_t end = segment->p_offset + segment->p_filesz;
    char buffer[16384];

    for (uint64_t at = segment->p_offset, n; at < end; at += n) {
        n = end - at < sizeof buffer ? end - at : sizeof buffer;
        int rc = read_at(fd, buffer, n, at, error);

        if (rc != 0) return rc;
        if (at == 0) memset(buffer, 0, sizeof(ElfW(Ehdr)));
        if (stamp->checksum_offset >= at &&
            inside(stamp->checksum_offset - at, sizeof(uint32_t), n))
            memset(buffer + (stamp->checksum_offset - at), 0, sizeof(uint32_t));
        stamp->checksum = crc32c(stamp->checksum, buffer, n);
    }
    return 0;
}

static int read_stamp(int fd, const ElfW(Phdr) * segments, size_t n, struct elf_stamp *ret,
                      struct error *error)
{
    bool is_found = false;
    int rc = 0;

    for (size_t i = 0; i < n && !is_found; i++)
        is_found = segments[i].p_type == PT_NOTE && find_stamp(fd, &segments[i], ret);
    for (size_t i = 0; is_found && i < n && rc == 0; i++)
        if (segments[i].p_type == PT_LOAD) rc = sum_segment(fd, &segments[i], ret, error);
    return rc;
}

static int check_open(int fd, struct elf_stamp *ret_stamp, struct error *error)
{
    ElfW(Phdr) segments[PROGRAM_HEADERS_MAX];
    ElfW(Ehdr) header;
    struct stat st;
    uint64_t size;
    int rc;

    if (fstat(fd, &st) != 0)
        return error_set(error, LOOM_E_IO, "the file cannot be read: %s", strerror(errno));
    if (S_ISDIR(st.st_mode)) return error_set(error, LOOM_E_CONFIG, "the path is a directory");
    if (!S_ISREG(st.st_mode))
        return error_set(error, LOOM_E_CONFIG, "the path is not a regular file");
    size = (uint64_t)st.st_size;
    if (size == 0) return error_set(error, LOOM_E_CONFIG, "the file is empty");
    memset(&header, 0, sizeof header);
    rc = read_at(fd, &header, size < sizeof header ? size : sizeof header, 0, error);
    if (rc != 0) return rc;
    if (memcmp(header.e_ident, ELFMAG, SELFMAG) != 0)
        return error_set(error, LOOM_E_CONFIG, "the file is not a shared object (no ELF header)");
    if (size < sizeof header)
        return error_set(error, LOOM_E_CONFIG,
                         "the file is truncated: its ELF header is incomplete");
    rc = check_header(&header, size, error);
    if (rc == 0)
        rc = read_at(fd, segments, header.e_phnum * sizeof segments[0], header.e_phoff, error);
    if (rc == 0) rc = check_segments(segments, header.e_phnum, size, error);
    if (rc == 0) rc = read_stamp(fd, segments, header.e_phnum, ret_stamp, error);
    return rc;
}

int elf_read_stamp(const char *path, struct elf_stamp *ret, struct error *error)
{
    int rc, fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);

    *ret = (struct elf_stamp){0};
    if (fd < 0)
        return error_set(error, LOOM_E_IO, "the file cannot be opened: %s", strerror(errno));
    rc = check_open(fd, ret, error);
    close(fd);
    return rc;
}

int elf_check(const char *path, struct elf_stamp *ret, struct error *error)
{
    int rc = elf_read_stamp(path, ret, error);

    if (rc != 0 || ret->stored_checksum == ret->checksum) return rc;
    return error_set(error, LOOM_E_CONFIG,
                     "the file is damaged: its checksum is %08x, expected %08x", ret->checksum,
                     ret->stored_checksum);
}
