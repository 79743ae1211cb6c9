/* This file checks that invalid plugins and corrupt files are refused with one error message that names the file, and
 * that they leave no state behind. A crash ends the test program and counts as a failure. */
#include <criterion/criterion.h>
#include <criterion/new/assert.h>
#include <elf.h>
#include <linux/capability.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "core/base/mem.h"
#include "core/plugin/elf.h"
#include "core/plugin/registry.h"
#include "tests/kit/scratch.h"

static struct registry *registry;

static void open_all(void)
{
    scratch_open();
    cr_assert(registry_create(fixture_path(""), &registry, NULL) == 0);
}

static void close_all(void)
{
    registry_destroy(registry);
    scratch_close();
}

TestSuite(refusal, .init = open_all, .fini = close_all);

/* Loads, expects a refusal that contains these words, and one line that names the file. */
static void refused(const char *path, const char *words)
{
    struct error error = {0};
    size_t n = registry_count(registry);
    int rc = registry_load(registry, path, &error);

    cr_expect(rc < 0, "%s was loaded", path);
    cr_expect(rc == error.code);
    cr_expect(strstr(error.text, words) != NULL, "%s: got \"%s\", want \"%s\"", path, error.text, words);
    cr_expect(strstr(error.text, path) != NULL, "no file name: %s", error.text);
    cr_expect(strchr(error.text, '\n') == NULL);
    cr_expect(eq(sz, registry_count(registry), n));
}

Test(refusal, a_good_one_loads)
{
    struct error error = {0};

    cr_assert(registry_load(registry, "toy.so", &error) == 0, "%s", error.text);
    cr_assert(eq(sz, registry_count(registry), 3));
    cr_assert(registry_load(registry, fixture_path("toy.so"), &error) == 0, "%s", error.text);
    cr_assert(eq(sz, registry_count(registry), 3));
}

static const struct {
    const char *file, *words;
} odd[] = {
    {"bad_other_major.so", "provides loom.eviction/2, but this version of LoomCache supports /1"},
    {"bad_other_kind.so", "unknown plugin kind \"loom.weaver/1\""},
    {"bad_no_symbol.so", "the file does not export loom_plugin_entry()"},
    {"bad_null_entry.so", "loom_plugin_entry() returned NULL"},
    {"bad_old_entry.so", "its struct_size is 8 bytes"},
    {"bad_no_descriptors.so", "its list of descriptors is empty"},
    {"bad_endless_descriptors.so", "invalid descriptor: define it with LOOM_PROVIDES()"},
    {"bad_abi_older.so", "unsupported plugin ABI version 0.107, expected 1.x: rebuild the plugin"},
    {"bad_abi_newer.so", "unsupported plugin ABI version 2.0, expected 1.x"},
    {"bad_needs.so", "needs features (0x4) that this version of LoomCache does not support"},
    {"bad_empty_descriptor.so", "its kind, name or function table is NULL"},
    {"bad_name.so", "invalid plugin name \"../Toy\""},
    {"bad_twice.so", "duplicate eviction policy two: it is already provided by this file"},
    {"bad_missing_function.so", "invalid eviction policy deaf: the required function removed() is missing"},
    {"bad_no_restored.so", "restored() is missing, but evict() requires it"},
    {"bad_no_accessed.so", "accessed() is missing, but LOOM_TOUCH_CALL requires it"},
    {"bad_touch_kind.so", "touch.kind 17 is unknown"},
    {"bad_touch_max.so", "touch.max 16 is out of range"},
    {"bad_small_ops.so", "the function table has an invalid size of 16 bytes"},
    {"bad_big_instance.so", "instance_size of 1073741824 bytes exceeds the limit of 16777216"},
    {"bad_option_outside.so",
     "option n: the field at offset 32 is misaligned or lies outside the instance of 32 bytes"},
    {"bad_option_askew.so", "option n: the field at offset 4 is misaligned"},
    {"bad_option_type.so", "option n: the option type 77 is unknown"},
    {"bad_option_core_type.so", "option n: the option type 100 is unknown"},
    {"bad_option_default.so", "invalid default value \"9\": expected a whole number from 1"},
    {"bad_option_range.so", "the minimum is greater than the maximum"},
    {"bad_option_twice.so", "option n is defined twice"},
    {"bad_option_key.so", "invalid key: it must have 1 to 47 characters"},
    {"bad_option_no_help.so", "(.default_value) or the description (.help) is NULL"},
    {"bad_option_endless.so", "more than 64 options"},
    {"bad_unresolved.so", "dlopen() failed: "},
};

Test(refusal, odd_plugins)
{
    for (size_t i = 0; i < sizeof odd / sizeof odd[0]; i++) refused(fixture_path(odd[i].file), odd[i].words);
}

Test(refusal, a_name_that_another_file_has_already)
{
    struct error error = {0};
    const struct plugin *plugin;

    cr_assert(registry_load(registry, "toy.so", &error) == 0, "%s", error.text);
    refused(fixture_path("bad_duplicate.so"), "duplicate eviction policy toy: it is already provided by /");
    /* Nor does the good half of that file stay. */
    cr_expect(registry_find(registry, PLUGIN_EVICTION, "fresh", &plugin, &error) < 0);
}

Test(refusal, files_that_are_no_shared_objects)
{
    static const char zeros[4096];

    refused(scratch_text("text.so", "this is not a plugin\n"), "is not a shared object (no ELF header)");
    refused(scratch_text("empty.so", ""), "is empty");
    refused(scratch_write("zeros.so", zeros, sizeof zeros), "is not a shared object");
    refused(scratch_text("short.so", "\x7f"
                                     "ELF"),
            "is truncated: its ELF header is incomplete");
    refused(scratch_path("absent.so"), "cannot be opened: No such file");
    refused(scratch_dir(), "is a directory");
    refused("/dev/null", "is not a regular file");
    refused("/proc/self/exe", "dlopen() failed");
}

Test(refusal, an_unreadable_file)
{
    const char *path = scratch_copy(fixture_path("toy.so"), "secret.so");
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct none[2] = {0};

    chmod(path, 0);
    cr_assert(syscall(SYS_capset, &header, none) == 0); /* With its capabilities, root may read any file. */
    refused(path, "cannot be opened: Permission denied");
}

Test(refusal, another_machine)
{
    size_t bytes;
    char *at = scratch_read(fixture_path("toy.so"), &bytes);
    Elf64_Ehdr header;

    memcpy(&header, at, sizeof header);
    header.e_machine = header.e_machine == EM_AARCH64 ? EM_X86_64 : EM_AARCH64;
    memcpy(at, &header, sizeof header);
    refused(scratch_write("other.so", at, bytes), "is built for another machine");
    at[EI_CLASS] = ELFCLASS32;
    refused(scratch_write("narrow.so", at, bytes), "is built for another machine");
}

/* dlopen() of such a file may end in SIGBUS: it must never get there. */
Test(refusal, truncated_at_every_step, .timeout = 120)
{
    size_t bytes, n = 0;
    char *at = scratch_read(fixture_path("toy.so"), &bytes);
    const char *path = scratch_write("cut.so", at, bytes);

    cr_assert(gt(sz, bytes, 8192));
    for (size_t cut = 0; cut < bytes; cut += cut < 4096 ? 64 : 509, n++) {
        cr_assert(truncate(path, 0) == 0);
        scratch_write("cut.so", at, cut);
        refused(path, cut == 0 ? "is empty" : "is truncated");
    }
    for (size_t cut = bytes - 1; cut > bytes - 64; cut--, n++) {
        scratch_write("cut.so", at, cut);
        refused(path, "is truncated");
    }
    cr_assert(gt(sz, n, 120));
    scratch_write("cut.so", at, bytes);
    cr_assert(registry_load(registry, path, NULL) == 0);
}

/* Headers that promise anything: random bytes over the ELF header and the program headers.  What
 * passes the check is not opened here, since what it holds is no longer a program. */
Test(refusal, headers_of_random_bytes)
{
    size_t bytes, n_refused = 0;
    char *at = scratch_read(fixture_path("toy.so"), &bytes), *copy = malloc(bytes);
    uint64_t seed = 7;

    for (int i = 0; i < 300; i++) {
        struct error error = {0};
        memcpy(copy, at, bytes);
        for (int j = 0; j < 4; j++) {
            seed = seed * 6364136223846793005u + 1442695040888963407u;
            copy[16 + (seed >> 33) % 600] = (char)(seed >> 24);
        }
        int rc = elf_check(scratch_write("random.so", copy, bytes), &(struct elf_stamp){0}, &error);
        cr_assert(rc == 0 || *error.text != '\0');
        n_refused += rc != 0;
    }
    cr_assert(gt(sz, n_refused, 50));
    free(copy);
}
