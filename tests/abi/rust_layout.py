"""Usage: rust_layout.py DECLARATIONS

This step of examples/check compares the Rust declarations with the public headers. A program in each language prints
the size and alignment of every type, the offset and size of every member, and the value of every constant. It uses no
code of scripts/generate-rust, so that it also finds that script's mistakes.
"""
import difflib
import pathlib
import re
import subprocess
import sys
import tempfile

INCLUDE = pathlib.Path(__file__).resolve().parents[2] / "include"
HEADERS = sorted(INCLUDE.glob("loomcache/*.h"))
# These macros are not constants.
SYNTAX = {"LOOM_STATIC_ASSERT", "LOOM_C_LINKAGE", "LOOM_EXPORT", "LOOM_OPS_HEAD", "LOOM_OPTION_END", "LOOM_ERROR_MAP"}


def names_in_headers():
    text = re.sub(r"/\*.*?\*/", "", "".join(path.read_text() for path in HEADERS), flags=re.S)
    enumerators = re.findall(r"[{,]\s*(LOOM_\w+)", "".join(re.findall(r"^enum \w+ \{[^}]*", text, re.M)))
    errors = [f"LOOM_E_{name}" for name in re.findall(r"^ +X\((\w+),", text, re.M)]
    return {*re.findall(r"^(?:typedef )?(?:struct|union|enum) (\w+) \{", text, re.M), *enumerators, *errors,
            *re.findall(r"^#define (LOOM_\w+) ", text, re.M)} - SYNTAX


def probes(rust):
    """Yields (label, expression in C, expression in Rust), for expressions that are texts or numbers."""
    types, named = {}, names_in_headers()
    # An anonymous type precedes the type that contains it.
    for keyword, name, body in reversed(re.findall(r"^pub (struct|union) (\w+) \{(.*?)^\}", rust, re.M | re.S)):
        c = types.get(name, f"{keyword} {name}")
        yield f"size of {name}", f"sizeof({c})", f"size_of::<{name}>()"
        yield f"alignment of {name}", f"alignof({c})", f"align_of::<{name}>()"
        for field, kind in re.findall(r"^    pub ([\w#]+): (\w*)", body, re.M):
            member = "self" if field == "this" else field.removeprefix("r#")
            if kind == f"{name}_{member}" and kind not in named:
                types[kind] = f"typeof((({c} *)0)->{member})"
            yield f"offset of {name}.{member}", f"offsetof({c}, {member})", f"member!({name}, {field}).0"
            yield f"size of {name}.{member}", f"sizeof((({c} *)0)->{member})", f"member!({name}, {field}).1"
    for name in re.findall(r"^pub type (\w+) =", rust, re.M):
        yield f"size of {name}", f"sizeof({'' if name == 'loom_ref' else 'enum '}{name})", f"size_of::<{name}>()"
    for name, kind in re.findall(r"^pub const (\w+): (.)", rust, re.M):
        yield name, name, f"CStr::from_ptr({name}).to_str().unwrap()" if kind == "*" else name


def programs(declarations):
    rows = list(probes(declarations.read_text()))
    c = "".join(f"#include <loomcache/{path.name}>\n" for path in HEADERS) + r"""
        static void text(const char *label, const char *x) { printf("%s: %s\n", label, x); }
        static void plain(const char *label, unsigned long long x) { printf("%s: %llu\n", label, x); }
        static void with_sign(const char *label, long long x) { printf("%s: %lld\n", label, x); }
        #define SHOW(label, x) _Generic((x), char *: text, int: with_sign, default: plain)(label, x)
        int main() {"""
    rust = f'#[path = "{declarations}"] mod loomcache;' + """
        use {loomcache::*, std::{ffi::CStr, fmt::Display, mem::{align_of, size_of}}};
        fn size<T>(_: *const T) -> usize { size_of::<T>() }
        fn show(label: &str, x: impl Display) { println!("{label}: {x}") }
        macro_rules! member { ($t:ident, $f:ident) => {{
            let whole = $t::END;
            let part = std::ptr::addr_of!(whole.$f);
            (part as usize - &whole as *const $t as usize, size(part))
        }}}
        fn main() { unsafe {"""
    return (c + "".join(f'SHOW("{label}", {x});\n' for label, x, _ in rows) + "}",
            rust + "".join(f'show("{label}", {x});\n' for label, _, x in rows) + "}}")


def output_of(compiler, text):
    with tempfile.TemporaryDirectory() as work:
        subprocess.run([*compiler, "-", "-o", "show"], input=text, text=True, cwd=work, check=True)
        return subprocess.check_output([f"{work}/show"], text=True).splitlines()


def main(declarations):
    if missing := names_in_headers() - set(re.findall(r"^pub \w+ (\w+)", declarations.read_text(), re.M)):
        return f"the Rust declarations lack {', '.join(sorted(missing))}. Run: scripts/generate-rust"
    c, rust = programs(declarations)
    expected = output_of(["cc", "-std=c23", "-I", INCLUDE, "-xc"], c)
    found = output_of(["rustc", "--edition", "2021"], rust)
    print(f"compared {len(expected)} values")
    return "\n".join(difflib.unified_diff(expected, found, "C", "Rust", n=0, lineterm="")) or 0


if __name__ == "__main__":
    sys.exit(main(pathlib.Path(sys.argv[1]).resolve()))
