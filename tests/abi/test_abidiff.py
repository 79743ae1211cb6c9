"""These tests check the public headers against the baselines, and show which changes the check refuses."""
import shutil
import subprocess

import pytest

from kit.where import SOURCE

pytestmark = pytest.mark.slow
END_OF_DESCRIPTOR = "a struct loom_<kind>_ops. */\n    /* --- 1.0 --- */\n"
APPEND = ("plugin.h", END_OF_DESCRIPTOR, END_OF_DESCRIPTOR + "    int (*later)(void);\n")
# Each case is a word of the report, followed by changes in the form (header, old text, new text).
BREAKS = {
    "reordered_members": ("vendor", ("plugin.h", "*vendor, *version,", "*version, *vendor,")),
    "reordered_and_appended": ("kind", APPEND, ("plugin.h", "    const char *kind;", "   "),
                               ("plugin.h", "    const void *ops; ", "    const char *kind;\n    const void *ops; ")),
    "inserted_member": ("early", ("plugin.h", "    const char *kind;", "    void *early;\n    const char *kind;")),
    "member_type": ("abi", ("plugin.h", "uint32_t abi;", "float abi;")),
    "grown_fixed_struct": ("loom_slice", ("plugin.h", "    size_t len;\n};",
                                          "    size_t len;\n    /* --- 1.0 --- */\n    size_t more;\n};")),
    "enum_value": ("LOOM_LOG_WARN", ("plugin.h", "LOOM_LOG_INFO, LOOM_LOG_WARN,", "LOOM_LOG_INFO, LOOM_LOG_WARN = 7,")),
    "error_code": ("LOOM_E_DENIED", ("plugin.h", "X(DENIED, -13,", "X(DENIED, -14,")),
    "macro_value": ("LOOM_CHUNK_BYTES", ("type.h", "LOOM_CHUNK_BYTES 32768u", "LOOM_CHUNK_BYTES 65536u")),
    "wide_macro_value": ("LOOM_KEEP_TTL", ("command.h", "LOOM_KEEP_TTL UINT64_MAX", "LOOM_KEEP_TTL UINT32_MAX")),
    "callback_signature": ("option_changed", ("plugin.h", "(*option_changed)(void *self,",
                                              "(*option_changed)(int more, void *self,")),
    "function_signature": ("loom_counter_add", ("plugin.h", "(uint64_t *counter, uint64_t n)",
                                                "(uint64_t *counter, uint32_t n)")),
    "removed_callback": ("option_changed", (
        "plugin.h", "void (*option_changed)(void *self, const struct loom_option *option);", "")),
    "removed_function": ("loom_counter_add", ("plugin.h", "void loom_counter_add(", "void loom_private_add(")),
}
EXTENSIONS = [
    APPEND, ("plugin.h", "LOOM_LOG_ERROR };", "LOOM_LOG_ERROR, LOOM_LOG_LATER };"),
    ("plugin.h", "#define LOOM_ABI 1000u\n", "#define LOOM_ABI 1001u\n#define LOOM_LATER 1\n"
     "struct loom_later {\n    int member;\n};\nstatic inline int loom_later(void) { return 1; }\n")]


def run(*command):
    return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)


def check_changed(directory, changes):
    """Checks changed headers against ABI 1.0 alone, so that these cases hold in later versions too."""
    shutil.copy(SOURCE / "tests/abi/check", directory)
    for copy in "v1.0", "changed":
        shutil.copytree(SOURCE / "tests/abi/v1.0/loomcache", directory / copy / "loomcache")
    for name, old, new in changes:
        header = directory / "changed/loomcache" / name
        assert header.read_text().count(old) == 1, old
        header.write_text(header.read_text().replace(old, new))
    return run(directory / "check", directory / "changed")


def test_the_headers_are_compatible_with_every_baseline():
    done = run(SOURCE / "tests/abi/check")
    assert done.returncode == 0 and "ABI 1.0: compatible" in done.stdout, done.stdout


@pytest.mark.parametrize("case", BREAKS)
def test_a_break_is_reported(tmp_path, case):
    word, *changes = BREAKS[case]
    done = check_changed(tmp_path, changes)
    assert done.returncode == 1 and "ABI 1.0: NOT compatible" in done.stdout and word in done.stdout, done.stdout


def test_extensions_are_accepted(tmp_path):
    done = check_changed(tmp_path, EXTENSIONS)
    assert done.returncode == 0, done.stdout
