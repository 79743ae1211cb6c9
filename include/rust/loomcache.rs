//! This module declares plugin ABI 1 of LoomCache for Rust 1.63 and later. Copy it beside your
//! source, write `mod loomcache;`, and build a `cdylib` with `-C panic=abort`, because a panic must
//! not unwind into the host. The example `eviction_rust` is a complete plugin.
//!
//! Every name is that of the C headers in `include/loomcache`, which document the ownership, thread
//! and errors of each function. The module differs from them in these ways:
//!
//! - `T::EMPTY` is a zeroed `T` whose `struct_size`, if it has one, is set. End an initializer with
//!   `..T::EMPTY`, so that it still compiles when a later version adds a member.
//! - `T::END` is entirely zeroed, and ends an array.
//! - The name `self` is written `this`.
//! - The anonymous type of a member is named after it, as in `loom_eviction_ops_touch`.
//! - Of the inline functions, only those for metrics and lists of entries are here. Call the
//!   members of `loom_call_host` in place of those of `command.h`.
#![allow(dead_code, non_camel_case_types, unused_imports, unused_macros)]

pub use std::os::raw::{c_char, c_int, c_void};

use std::mem::{size_of, transmute};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// `loom_text!()` makes a static C string of a string literal.
macro_rules! loom_text {
    ($text:literal) => {
        concat!($text, "\0").as_ptr().cast::<std::os::raw::c_char>()
    };
}
pub(crate) use loom_text;

/// `loom_define_plugin!()` defines `loom_plugin_entry()`, like `LOOM_PLUGIN()`. After the vendor,
/// version and license, each argument is `(kind, name, description, static function table)`.
macro_rules! loom_define_plugin {
    ($vendor:literal, $version:literal, $license:literal,
     $(($kind:expr, $name:literal, $description:literal, $ops:path)),+ $(,)?) => {
        #[no_mangle]
        pub extern "C" fn loom_plugin_entry() -> *const loom_plugin {
            static DESCRIPTORS: &[loom_descriptor] = &[
                $(loom_descriptor {
                    kind: $kind,
                    name: loom_text!($name),
                    description: loom_text!($description),
                    ops: std::ptr::addr_of!($ops).cast(),
                    ..loom_descriptor::EMPTY
                },)+
                loom_descriptor::END,
            ];
            static PLUGIN: loom_plugin = loom_plugin {
                abi: LOOM_ABI,
                vendor: loom_text!($vendor),
                version: loom_text!($version),
                license: loom_text!($license),
                descriptors: DESCRIPTORS.as_ptr(),
                ..loom_plugin::EMPTY
            };
            &PLUGIN
        }
    };
}
pub(crate) use loom_define_plugin;

/// `record!()` lets a type be static. Reading through its raw pointers is unsafe in any case.
macro_rules! record {
    ($name:ident $(, $size:ident)?) => {
        unsafe impl Sync for $name {}
        impl $name {
            pub const END: Self = unsafe { transmute([0u8; size_of::<$name>()]) };
            pub const EMPTY: Self = {
                #[allow(unused_mut)]
                let mut empty = Self::END;
                $(empty.$size = size_of::<$name>() as _;)?
                empty
            };
        }
    };
}

pub unsafe fn loom_gauge_set(gauge: *mut u64, value: u64) {
    if let Some(gauge) = gauge.cast::<AtomicU64>().as_ref() {
        gauge.store(value, Relaxed);
    }
}

pub unsafe fn loom_counter_add(counter: *mut u64, n: u64) {
    if let Some(counter) = counter.cast::<AtomicU64>().as_ref() {
        counter.store(counter.load(Relaxed).wrapping_add(n), Relaxed);
    }
}

pub unsafe fn loom_entry_at(space: &loom_space, at: loom_ref) -> *mut loom_entry {
    space.base.add((at as usize) << 3).cast()
}

pub fn loom_entry_ref(space: &loom_space, e: *const loom_entry) -> loom_ref {
    ((e as usize - space.base as usize) >> 3) as loom_ref
}

/// `set_neighbors()` makes `older` and `newer`, or else the ends of the list, refer to new entries.
unsafe fn set_neighbors(space: &loom_space, list: &mut loom_list, of: loom_entry_policy_link,
                        after_older: loom_ref, before_newer: loom_ref) {
    match of.older {
        0 => list.oldest = after_older,
        older => (*loom_entry_at(space, older)).policy.link.newer = after_older,
    }
    match of.newer {
        0 => list.newest = before_newer,
        newer => (*loom_entry_at(space, newer)).policy.link.older = before_newer,
    }
}

pub unsafe fn loom_list_push(space: &loom_space, list: &mut loom_list, e: *mut loom_entry) {
    let link = loom_entry_policy_link { newer: 0, older: list.newest };
    (*e).policy.link = link;
    set_neighbors(space, list, link, loom_entry_ref(space, e), loom_entry_ref(space, e));
    list.n += 1;
}

pub unsafe fn loom_list_remove(space: &loom_space, list: &mut loom_list, e: *mut loom_entry) {
    let link = (*e).policy.link;
    set_neighbors(space, list, link, link.newer, link.older);
    list.n -= 1;
}

pub unsafe fn loom_list_moved(space: &loom_space, list: &mut loom_list, from: loom_ref,
                              to: *mut loom_entry) {
    let (link, at) = ((*to).policy.link, loom_entry_ref(space, to));
    if link.newer != 0 {
        (*loom_entry_at(space, link.newer)).policy.link.older = at;
    } else if list.newest == from {
        list.newest = at;
    }
    if link.older != 0 {
        (*loom_entry_at(space, link.older)).policy.link.newer = at;
    } else if list.oldest == from {
        list.oldest = at;
    }
}

pub unsafe fn loom_list_verify(space: &loom_space, list: &loom_list) -> bool {
    let (mut n, mut older, mut at) = (0, 0, list.oldest);
    while at != 0 {
        let link = (*loom_entry_at(space, at)).policy.link;
        if n == list.n || link.older != older {
            return false;
        }
        (n, older, at) = (n + 1, at, link.newer);
    }
    n == list.n && list.newest == older
}

// ---- scripts/generate-rust writes the rest of this file. Do not edit it. ----

pub const LOOM_ABI: u32 = 1000;
pub const LOOM_NODE_WIDE: u32 = 4294967295;
pub const LOOM_PLUGIN_ENTRY: *const c_char =
    loom_text!("loom_plugin_entry");
pub const LOOM_CHUNK_BYTES: u32 = 32768;
pub const LOOM_KIND_COMMAND: *const c_char =
    loom_text!("loom.command/1");
pub const LOOM_KEY_SPECS_MAX: c_int = 3;
pub const LOOM_ANY_ARGC: u32 = 4294967295;
pub const LOOM_LATE_REPLY_BYTES: u32 = 512;
pub const LOOM_STRING_MAX_BYTES: u64 = 536870912;
pub const LOOM_WRONGTYPE: *const c_char =
    loom_text!("WRONGTYPE Operation against a key holding the wrong kind of value");
pub const LOOM_KEEP_TTL: u64 = 18446744073709551615;
pub const LOOM_FLOAT_TEXT_BYTES: c_int = 5120;
pub const LOOM_EXT_LOOP: *const c_char =
    loom_text!("loom.loop/1");
pub const LOOM_KIND_DISCOVERY: *const c_char =
    loom_text!("loom.discovery/1");
pub const LOOM_EXT_NODE: *const c_char =
    loom_text!("loom.node/1");
pub const LOOM_HINT_LOCATIONS: u32 = 1;
pub const LOOM_DISCOVERY_FIRST_REPORT_MS: u32 = 5000;
pub const LOOM_ENTRY_VALUE_MASK: u32 = 16777215;
pub const LOOM_ENTRY_FIELDS: u32 = 50331648;
pub const LOOM_TOUCH_COUNT_MASK: u32 = 15;
pub const LOOM_KIND_EVICTION: *const c_char =
    loom_text!("loom.eviction/1");
pub const LOOM_HINT_UNORDERED: u32 = 1;
pub const LOOM_HINT_BY_EXPIRY: u32 = 2;
pub const LOOM_EVICTION_COUNTED_PART: c_int = 64;
pub const LOOM_EXT_HTTP: *const c_char =
    loom_text!("loom.http/1");
pub const LOOM_KIND_EXPORTER: *const c_char =
    loom_text!("loom.exporter/1");
pub const LOOM_SCRIPT_ARGS: c_int = 16384;
pub const LOOM_FUNCTION_NAME_BYTES: u32 = 1024;
pub const LOOM_KIND_PROTOCOL: *const c_char =
    loom_text!("loom.protocol/1");
pub const LOOM_PROTOCOL_SUBMITS_MAX: u32 = 64;
pub const LOOM_PROTOCOL_NOTE_MAX_BYTES: u32 = 65536;
pub const LOOM_PROTOCOL_STATE_MAX_BYTES: u32 = 65536;
pub const LOOM_KIND_SOURCE: *const c_char =
    loom_text!("loom.source/1");
pub const LOOM_SOURCE_ALL_ROWS: u32 = 4294967295;
pub const LOOM_KIND_STORAGE: *const c_char =
    loom_text!("loom.storage/1");
pub const LOOM_STORAGE_META_MAX: u32 = 131072;
pub const LOOM_STORAGE_VALUE_MAX: u32 = 536870912;

pub type loom_error = c_int;
pub const LOOM_E_NOMEM: loom_error = -1;
pub const LOOM_E_CONFIG: loom_error = -2;
pub const LOOM_E_UNSUPPORTED: loom_error = -3;
pub const LOOM_E_NOSPACE: loom_error = -4;
pub const LOOM_E_IO: loom_error = -5;
pub const LOOM_E_CORRUPT: loom_error = -6;
pub const LOOM_E_BUSY: loom_error = -7;
pub const LOOM_E_INVALID: loom_error = -8;
pub const LOOM_E_LIMIT: loom_error = -9;
pub const LOOM_E_TIMEOUT: loom_error = -10;
pub const LOOM_E_CANCELLED: loom_error = -11;
pub const LOOM_E_STATE: loom_error = -12;
pub const LOOM_E_DENIED: loom_error = -13;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_slice {
    pub data: *const c_char,
    pub len: usize,
}
record!(loom_slice);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_writer {
    pub struct_size: u32,
    pub write: Option<unsafe extern "C" fn(writer: *mut loom_writer, data: *const c_void,
        len: usize)>,
}
record!(loom_writer, struct_size);

pub type loom_option_type = u32;
pub const LOOM_OPT_U32: loom_option_type = 1;
pub const LOOM_OPT_SIZE: loom_option_type = 2;
pub const LOOM_OPT_MS: loom_option_type = 3;
pub const LOOM_OPT_BOOL: loom_option_type = 4;
pub const LOOM_OPT_STR: loom_option_type = 5;
pub const LOOM_OPT_FLOAT: loom_option_type = 6;
pub const LOOM_OPT_CHOICE: loom_option_type = 7;

pub type loom_option_flag = u32;
pub const LOOM_OPTION_REQUIRED: loom_option_flag = 1;
pub const LOOM_OPTION_SECRET: loom_option_flag = 2;
pub const LOOM_OPTION_LIVE: loom_option_flag = 4;
pub const LOOM_OPTION_CLUSTER_WIDE: loom_option_flag = 8;
pub const LOOM_OPTION_UNPROTECTED: loom_option_flag = 16;
pub const LOOM_OPTION_PROTECTED: loom_option_flag = 32;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_option {
    pub struct_size: u32,
    pub r#type: u16,
    pub flags: u16,
    pub key: *const c_char,
    pub default_value: *const c_char,
    pub help: *const c_char,
    pub offset: u64,
    pub min: f64,
    pub max: f64,
    pub choices: *const *const c_char,
}
record!(loom_option, struct_size);

pub type loom_log_level = u32;
pub const LOOM_LOG_DEBUG: loom_log_level = 0;
pub const LOOM_LOG_INFO: loom_log_level = 1;
pub const LOOM_LOG_WARN: loom_log_level = 2;
pub const LOOM_LOG_ERROR: loom_log_level = 3;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_host {
    pub struct_size: u32,
    pub partition: u32,
    pub version: *const c_char,
    pub now_ms: *const u64,
    pub log: Option<unsafe extern "C" fn(host: *const loom_host, level: loom_log_level,
        format: *const c_char, ...)>,
    pub set_error: Option<unsafe extern "C" fn(host: *const loom_host, code: c_int,
        key: *const c_char, format: *const c_char, ...) -> c_int>,
    pub alloc: Option<unsafe extern "C" fn(host: *const loom_host, size: usize) -> *mut c_void>,
    pub free: Option<unsafe extern "C" fn(host: *const loom_host, data: *mut c_void, size: usize)>,
    pub account_memory: Option<unsafe extern "C" fn(host: *const loom_host, size: i64)>,
    pub counter: Option<unsafe extern "C" fn(host: *const loom_host, name: *const c_char,
        help: *const c_char) -> *mut u64>,
    pub gauge: Option<unsafe extern "C" fn(host: *const loom_host, name: *const c_char,
        help: *const c_char) -> *mut u64>,
    pub extension: Option<unsafe extern "C" fn(host: *const loom_host,
        id: *const c_char) -> *const c_void>,
}
record!(loom_host, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_descriptor {
    pub struct_size: u64,
    pub kind: *const c_char,
    pub name: *const c_char,
    pub description: *const c_char,
    pub ops: *const c_void,
}
record!(loom_descriptor, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_plugin {
    pub struct_size: u32,
    pub abi: u32,
    pub vendor: *const c_char,
    pub version: *const c_char,
    pub license: *const c_char,
    pub descriptors: *const loom_descriptor,
}
record!(loom_plugin, struct_size);

pub type loom_edit = u32;
pub const LOOM_EDIT_REDO: loom_edit = 0;
pub const LOOM_EDIT_UNDO: loom_edit = 1;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_heap {
    pub struct_size: u32,
    pub alloc: Option<unsafe extern "C" fn(heap: *mut loom_heap, size: usize) -> *mut c_void>,
    pub free: Option<unsafe extern "C" fn(heap: *mut loom_heap, data: *mut c_void, size: usize)>,
    pub unaccount: Option<unsafe extern "C" fn(heap: *mut loom_heap, size: usize)>,
    pub relocate: Option<unsafe extern "C" fn(heap: *mut loom_heap, data: *mut c_void, size: usize,
        budget: *mut i64) -> *mut c_void>,
    pub record_edit: Option<unsafe extern "C" fn(heap: *mut loom_heap, direction: loom_edit,
        size: usize) -> *mut c_char>,
    pub save_for_undo: Option<unsafe extern "C" fn(heap: *mut loom_heap)>,
}
record!(loom_heap, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_type {
    pub struct_size: u32,
    pub version: u32,
    pub name: *const c_char,
    pub validate: Option<unsafe extern "C" fn(packed: loom_slice) -> bool>,
    pub object_size: u32,
    pub encode: Option<unsafe extern "C" fn(object: *const c_void, cursor: *mut u64,
        out: *mut loom_writer)>,
    pub decode: Option<unsafe extern "C" fn(object: *mut c_void, heap: *mut loom_heap,
        chunk: loom_slice) -> c_int>,
    pub release: Option<unsafe extern "C" fn(object: *mut c_void, heap: *mut loom_heap,
        budget: u32) -> bool>,
    pub shallow_copy: Option<unsafe extern "C" fn(object: *const c_void, copy: *mut c_void)>,
    pub fingerprint: Option<unsafe extern "C" fn(object: *const c_void) -> u64>,
    pub encoding: Option<unsafe extern "C" fn(call: *mut loom_call) -> *const c_char>,
    pub dump: Option<unsafe extern "C" fn(call: *mut loom_call, out: *mut loom_writer) -> c_int>,
    pub restore: Option<unsafe extern "C" fn(call: *mut loom_call, rdb: loom_slice) -> c_int>,
    pub next_expiry_ms: Option<unsafe extern "C" fn(object: *const c_void) -> u64>,
    pub count_expired: Option<unsafe extern "C" fn(object: *const c_void, now_ms: u64) -> u64>,
    pub remove_expired: Option<unsafe extern "C" fn(object: *mut c_void, heap: *mut loom_heap,
        now_ms: u64, limit: u32) -> c_int>,
    pub expiry_event: *const c_char,
    pub expiry_event_class: u32,
    pub compact: Option<unsafe extern "C" fn(object: *mut c_void, heap: *mut loom_heap,
        cursor: *mut u64, budget: *mut i64)>,
    pub apply_edit: Option<unsafe extern "C" fn(object: *mut c_void, heap: *mut loom_heap,
        edit: loom_slice) -> c_int>,
    pub apply_edit_epoch: u32,
    pub count_elements: Option<unsafe extern "C" fn(object: *const c_void,
        packed: loom_slice) -> u64>,
    pub never_packed: bool,
}
record!(loom_type, struct_size);

pub type loom_access = u32;
pub const LOOM_KEY_READ: loom_access = 1;
pub const LOOM_KEY_UPDATE: loom_access = 2;
pub const LOOM_KEY_OVERWRITE: loom_access = 3;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_key_spec {
    pub access: u8,
    pub first: i8,
    pub last: i8,
    pub numkeys_index: i8,
    pub first_half: bool,
    pub step: i8,
    pub search_from: i8,
    pub keyword: *const c_char,
}
record!(loom_key_spec);

pub type loom_command_flag = u32;
pub const LOOM_CMD_FAST: loom_command_flag = 1;
pub const LOOM_CMD_BLOCKING: loom_command_flag = 2;
pub const LOOM_CMD_UNIXTIME_S: loom_command_flag = 4;
pub const LOOM_CMD_UNIXTIME_MS: loom_command_flag = 8;
pub const LOOM_CMD_POPS_IN_ORDER: loom_command_flag = 16;
pub const LOOM_CMD_SCRIPT: loom_command_flag = 32;
pub const LOOM_CMD_STRINGS: loom_command_flag = 64;
pub const LOOM_CMD_NO_VALUE_READ: loom_command_flag = 128;
pub const LOOM_CMD_SPLITS: loom_command_flag = 256;
pub const LOOM_CMD_NO_LOAD: loom_command_flag = 512;
pub const LOOM_CMD_DELETES: loom_command_flag = 1024;
pub const LOOM_CMD_EXPIRY_ONLY: loom_command_flag = 2048;
pub const LOOM_CMD_SETS_EXPIRY: loom_command_flag = 4096;
pub const LOOM_CMD_LIKE_GET: loom_command_flag = 8192;
pub const LOOM_CMD_COUNTS_LOOKUPS: loom_command_flag = 16384;
pub const LOOM_CMD_SEES_REFUSAL: loom_command_flag = 32768;

pub type loom_arg_flag = u32;
pub const LOOM_ARG_READS_VALUE: loom_arg_flag = 1;
pub const LOOM_ARG_TESTS_KEY: loom_arg_flag = 2;
pub const LOOM_ARG_NEEDS_READ_WRITE: loom_arg_flag = 4;
pub const LOOM_ARG_SETS_EXPIRY: loom_arg_flag = 8;
pub const LOOM_ARG_UNIXTIME_S: loom_arg_flag = 16;
pub const LOOM_ARG_UNIXTIME_MS: loom_arg_flag = 32;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_command_option {
    pub name: *const c_char,
    pub n_values: u32,
    pub flags: u32,
}
record!(loom_command_option);

pub type loom_growth = u32;
pub const LOOM_GROWTH_NONE: loom_growth = 0;
pub const LOOM_GROWTH_BY_ARGS: loom_growth = 1;
pub const LOOM_GROWTH_MEASURED: loom_growth = 2;
pub const LOOM_GROWTH_DECLARED: loom_growth = 3;

pub type loom_category = u32;
pub const LOOM_CATEGORY_KEYSPACE: loom_category = 1;
pub const LOOM_CATEGORY_READ: loom_category = 2;
pub const LOOM_CATEGORY_WRITE: loom_category = 4;
pub const LOOM_CATEGORY_SET: loom_category = 8;
pub const LOOM_CATEGORY_SORTEDSET: loom_category = 16;
pub const LOOM_CATEGORY_LIST: loom_category = 32;
pub const LOOM_CATEGORY_HASH: loom_category = 64;
pub const LOOM_CATEGORY_STRING: loom_category = 128;
pub const LOOM_CATEGORY_BITMAP: loom_category = 256;
pub const LOOM_CATEGORY_HYPERLOGLOG: loom_category = 512;
pub const LOOM_CATEGORY_GEO: loom_category = 1024;
pub const LOOM_CATEGORY_STREAM: loom_category = 2048;
pub const LOOM_CATEGORY_PUBSUB: loom_category = 4096;
pub const LOOM_CATEGORY_ADMIN: loom_category = 8192;
pub const LOOM_CATEGORY_FAST: loom_category = 16384;
pub const LOOM_CATEGORY_SLOW: loom_category = 32768;
pub const LOOM_CATEGORY_BLOCKING: loom_category = 65536;
pub const LOOM_CATEGORY_DANGEROUS: loom_category = 131072;
pub const LOOM_CATEGORY_CONNECTION: loom_category = 262144;
pub const LOOM_CATEGORY_TRANSACTION: loom_category = 524288;
pub const LOOM_CATEGORY_SCRIPTING: loom_category = 1048576;

pub type loom_permission = u32;
pub const LOOM_PERM_DEFAULT: loom_permission = 0;
pub const LOOM_PERM_READ: loom_permission = 1;
pub const LOOM_PERM_WRITE: loom_permission = 2;
pub const LOOM_PERM_READ_WRITE: loom_permission = 3;
pub const LOOM_PERM_METADATA: loom_permission = 4;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_acl {
    pub categories: u32,
    pub first_key: u8,
    pub other_keys: u8,
    pub redis_commands: *const c_char,
}
record!(loom_acl);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_command {
    pub name: *const c_char,
    pub run: Option<unsafe extern "C" fn(call: *mut loom_call)>,
    pub arity: i32,
    pub flags: u32,
    pub growth: u32,
    pub no_undo_argc: u32,
    pub first_option: u32,
    pub options: *const loom_command_option,
    pub keys: [loom_key_spec; 3],
    pub since: *const c_char,
    pub syntax: *const c_char,
    pub summary: *const c_char,
    pub subcommands: *const loom_command,
    pub acl: loom_acl,
}
record!(loom_command);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_command_ops {
    pub struct_size: u32,
    pub instance_size: u32,
    pub required_features: u32,
    pub hints: u32,
    pub options: *const loom_option,
    pub validate_options: Option<unsafe extern "C" fn(this: *const c_void,
        host: *const loom_host) -> c_int>,
    pub option_changed: Option<unsafe extern "C" fn(this: *mut c_void, option: *const loom_option)>,
    pub reserved: [*mut c_void; 2],
    pub epoch: u32,
    pub min_epoch: u32,
    pub command_size: u64,
    pub commands: *const *const loom_command,
    pub r#type: *const loom_type,
    pub group: *const c_char,
    pub init: Option<unsafe extern "C" fn(this: *mut c_void, host: *const loom_host) -> c_int>,
    pub fini: Option<unsafe extern "C" fn(this: *mut c_void)>,
    pub language: *const loom_language,
    pub table_groups: *const *const c_char,
    pub category: *const c_char,
    pub module_name: *const c_char,
    pub module_version: u64,
}
record!(loom_command_ops, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_call {
    pub struct_size: u32,
    pub resp3: bool,
    pub host: *const loom_call_host,
    pub name: *const c_char,
    pub argc: u32,
    pub n_keys: u32,
    pub argv: *const loom_slice,
    pub now_ms: u64,
    pub this: *const c_void,
    pub epoch: u32,
    pub script: *mut loom_script,
    pub work_left_bytes: i64,
}
record!(loom_call, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_value {
    pub packed: loom_slice,
    pub object: *const c_void,
}
record!(loom_value);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_object {
    pub data: *mut c_void,
    pub heap: *mut loom_heap,
}
record!(loom_object);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_wait {
    pub timeout_ms: u64,
    pub queue_id: u64,
    pub n_keys: u32,
    pub wake_on_delete: bool,
    pub argc: u32,
    pub argv: *const loom_slice,
}
record!(loom_wait);

pub type loom_lookup = u32;
pub const LOOM_LOOKUP_READ: loom_lookup = 0;
pub const LOOM_LOOKUP_WRITE: loom_lookup = 1;
pub const LOOM_LOOKUP_NOTOUCH: loom_lookup = 2;

pub type loom_keytype = u32;
pub const LOOM_KEYTYPE_NONE: loom_keytype = 0;
pub const LOOM_KEYTYPE_STRING: loom_keytype = 1;
pub const LOOM_KEYTYPE_OTHER: loom_keytype = 2;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_key_info {
    pub len: u64,
    pub expires_ms: u64,
    pub n_hits: u32,
    pub idle_s: u32,
}
record!(loom_key_info);

pub type loom_reply = u32;
pub const LOOM_REPLY_BULK: loom_reply = 36;
pub const LOOM_REPLY_STATUS: loom_reply = 43;
pub const LOOM_REPLY_DOUBLE: loom_reply = 44;
pub const LOOM_REPLY_ARRAY: loom_reply = 42;
pub const LOOM_REPLY_MAP: loom_reply = 37;
pub const LOOM_REPLY_SET: loom_reply = 126;
pub const LOOM_REPLY_SIMPLE_ERROR: loom_reply = 45;
pub const LOOM_REPLY_BIG_NUMBER: loom_reply = 40;
pub const LOOM_REPLY_VERBATIM: loom_reply = 61;
pub const LOOM_REPLY_INT: loom_reply = 58;
pub const LOOM_REPLY_BOOL: loom_reply = 35;
pub const LOOM_REPLY_NULL: loom_reply = 95;

pub type loom_event = u32;
pub const LOOM_EVENT_GENERIC: loom_event = 1;
pub const LOOM_EVENT_STRING: loom_event = 2;
pub const LOOM_EVENT_LIST: loom_event = 4;
pub const LOOM_EVENT_SET: loom_event = 8;
pub const LOOM_EVENT_HASH: loom_event = 16;
pub const LOOM_EVENT_SORTED_SET: loom_event = 32;
pub const LOOM_EVENT_STREAM: loom_event = 64;
pub const LOOM_EVENT_MODULE: loom_event = 128;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_call_host {
    pub struct_size: u32,
    pub reply_bytes: Option<unsafe extern "C" fn(_: *mut loom_call, kind: loom_reply,
        data: *const c_void, len: usize)>,
    pub reply_int: Option<unsafe extern "C" fn(_: *mut loom_call, value: i64)>,
    pub reply_bool: Option<unsafe extern "C" fn(_: *mut loom_call, value: bool)>,
    pub reply_double: Option<unsafe extern "C" fn(_: *mut loom_call, value: f64)>,
    pub reply_null: Option<unsafe extern "C" fn(_: *mut loom_call, kind: loom_reply)>,
    pub reply_begin: Option<unsafe extern "C" fn(_: *mut loom_call, kind: loom_reply, n: u64)>,
    pub reply_defer_len: Option<unsafe extern "C" fn(_: *mut loom_call) -> usize>,
    pub reply_set_len: Option<unsafe extern "C" fn(_: *mut loom_call, position: usize,
        kind: loom_reply, n: u64)>,
    pub reply_value: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32,
        mode: loom_lookup) -> bool>,
    pub reply_value_range: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32, offset: u64,
        len: u64) -> bool>,
    pub reply_is_full: Option<unsafe extern "C" fn(_: *mut loom_call) -> bool>,
    pub reply_error: Option<unsafe extern "C" fn(_: *mut loom_call, text: *const c_char)>,
    pub reply_nomem: Option<unsafe extern "C" fn(_: *mut loom_call) -> c_int>,
    pub key_stat: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32, mode: loom_lookup,
        ret: *mut loom_key_info) -> loom_keytype>,
    pub key_has_type: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32,
        r#type: *const loom_type) -> bool>,
    pub key_delete: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32) -> bool>,
    pub key_set_expiry: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32,
        expires_ms: u64) -> c_int>,
    pub key_notify: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32,
        event_class: loom_event, name: *const c_char)>,
    pub key_reserve: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32, size: u64) -> c_int>,
    pub value_get: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32,
        r#type: *const loom_type, ret: *mut loom_value) -> c_int>,
    pub value_set: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32,
        r#type: *const loom_type, packed: loom_slice, expires_ms: u64) -> c_int>,
    pub string_get: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32, mode: loom_lookup,
        ret: *mut loom_slice) -> c_int>,
    pub string_set_arg: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32, arg: u32,
        expires_ms: u64) -> c_int>,
    pub string_build: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32, len: u64,
        expires_ms: u64, fill: Option<unsafe extern "C" fn(_: *mut loom_call, data: *mut c_char,
        len: u64, ctx: *mut c_void) -> c_int>, ctx: *mut c_void) -> c_int>,
    pub string_edit: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32, len: u64, offset: u64,
        n: u64, ret_data: *mut *mut c_char) -> c_int>,
    pub string_setrange_arg: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32, offset: u64,
        arg: u32) -> c_int>,
    pub object_new: Option<unsafe extern "C" fn(_: *mut loom_call, r#type: *const loom_type,
        ret: *mut loom_object) -> c_int>,
    pub object_store: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32, object: loom_object,
        expires_ms: u64) -> c_int>,
    pub object_modify: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32,
        ret: *mut loom_object) -> c_int>,
    pub object_set_last_expiry: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32,
        ends_ms: u64) -> c_int>,
    pub object_report_expired: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32, n: u64)>,
    pub parse_int: Option<unsafe extern "C" fn(_: *mut loom_call, text: loom_slice,
        ret: *mut i64) -> c_int>,
    pub find_type: Option<unsafe extern "C" fn(_: *mut loom_call,
        name: *const c_char) -> *const loom_type>,
    pub temp_alloc: Option<unsafe extern "C" fn(_: *mut loom_call, size: usize) -> *mut c_void>,
    pub random: Option<unsafe extern "C" fn(_: *mut loom_call) -> u64>,
    pub block: Option<unsafe extern "C" fn(_: *mut loom_call, wait: *const loom_wait) -> bool>,
    pub interrupted: Option<unsafe extern "C" fn(_: *mut loom_call) -> bool>,
    pub clock_skew_ms: Option<unsafe extern "C" fn(_: *mut loom_call) -> i64>,
    pub value_set_parts: Option<unsafe extern "C" fn(_: *mut loom_call, key: u32,
        r#type: *const loom_type, parts: *const loom_slice, n_parts: u32,
        expires_ms: u64) -> c_int>,
}
record!(loom_call_host, struct_size);

pub type loom_time_unit = u32;
pub const LOOM_UNIT_SECONDS: loom_time_unit = 0;
pub const LOOM_UNIT_MILLISECONDS: loom_time_unit = 1;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_loop {
    pub struct_size: u32,
    pub timer: Option<unsafe extern "C" fn(host: *const loom_host, first_ms: u32, repeat_ms: u32,
        fire: Option<unsafe extern "C" fn(arg: *mut c_void)>, arg: *mut c_void) -> u64>,
    pub watch: Option<unsafe extern "C" fn(host: *const loom_host, fd: c_int, readable: bool,
        writable: bool, ready: Option<unsafe extern "C" fn(arg: *mut c_void, fd: c_int,
        readable: bool, writable: bool)>, arg: *mut c_void) -> u64>,
    pub cancel: Option<unsafe extern "C" fn(host: *const loom_host, id: u64)>,
    pub post: Option<unsafe extern "C" fn(host: *const loom_host,
        run: Option<unsafe extern "C" fn(arg: *mut c_void)>, arg: *mut c_void) -> c_int>,
}
record!(loom_loop, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_peer {
    pub struct_size: u32,
    pub port: u16,
    pub cluster_port: u16,
    pub name: *const c_char,
    pub host: *const c_char,
    pub zone: *const c_char,
    pub machine: *const c_char,
}
record!(loom_peer, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_node {
    pub struct_size: u32,
    pub is_trial: bool,
    pub this: Option<unsafe extern "C" fn(host: *const loom_host) -> *const loom_peer>,
    pub is_stopping: Option<unsafe extern "C" fn(host: *const loom_host) -> bool>,
}
record!(loom_node, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_scale {
    pub struct_size: u32,
    pub first: u32,
    pub count: u32,
    pub prefix: *const c_char,
}
record!(loom_scale, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_discovery_sink {
    pub struct_size: u32,
    pub set_peers: Option<unsafe extern "C" fn(ctx: *mut c_void, peers: *const loom_peer,
        n: usize)>,
    pub failed: Option<unsafe extern "C" fn(ctx: *mut c_void, code: c_int, message: *const c_char)>,
    pub ctx: *mut c_void,
    pub set_scale: Option<unsafe extern "C" fn(ctx: *mut c_void, scale: *const loom_scale)>,
}
record!(loom_discovery_sink, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_discovery_ops {
    pub struct_size: u32,
    pub instance_size: u32,
    pub required_features: u32,
    pub hints: u32,
    pub options: *const loom_option,
    pub validate_options: Option<unsafe extern "C" fn(this: *const c_void,
        host: *const loom_host) -> c_int>,
    pub option_changed: Option<unsafe extern "C" fn(this: *mut c_void, option: *const loom_option)>,
    pub reserved: [*mut c_void; 2],
    pub init: Option<unsafe extern "C" fn(this: *mut c_void, host: *const loom_host,
        sink: *const loom_discovery_sink) -> c_int>,
    pub fini: Option<unsafe extern "C" fn(this: *mut c_void)>,
    pub refresh: Option<unsafe extern "C" fn(this: *mut c_void)>,
}
record!(loom_discovery_ops, struct_size);

pub type loom_ref = u32;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_entry_policy_link {
    pub newer: loom_ref,
    pub older: loom_ref,
}
record!(loom_entry_policy_link);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_entry_policy_mark {
    pub last_access: u32,
    pub data: u32,
}
record!(loom_entry_policy_mark);

#[repr(C)]
#[derive(Clone, Copy)]
pub union loom_entry_policy {
    pub raw: u64,
    pub link: loom_entry_policy_link,
    pub mark: loom_entry_policy_mark,
}
record!(loom_entry_policy);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_entry {
    pub size_flags: u32,
    pub key_bytes: u16,
    pub kind: u8,
    pub touch: u8,
    pub policy: loom_entry_policy,
}
record!(loom_entry);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_space {
    pub base: *mut c_char,
}
record!(loom_space);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_list {
    pub newest: loom_ref,
    pub oldest: loom_ref,
    pub n: u32,
}
record!(loom_list);

pub type loom_touch_kind = u32;
pub const LOOM_TOUCH_NONE: loom_touch_kind = 0;
pub const LOOM_TOUCH_COUNT: loom_touch_kind = 1;
pub const LOOM_TOUCH_TIMESTAMP: loom_touch_kind = 2;
pub const LOOM_TOUCH_CALL: loom_touch_kind = 3;

pub type loom_removal = u32;
pub const LOOM_REMOVAL_EVICTED: loom_removal = 1;
pub const LOOM_REMOVAL_EXPIRED: loom_removal = 2;
pub const LOOM_REMOVAL_DELETED: loom_removal = 3;
pub const LOOM_REMOVAL_CLEARED: loom_removal = 4;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_eviction_env {
    pub struct_size: u32,
    pub reserved: u32,
    pub space: loom_space,
    pub clock: *const u32,
    pub n_items: *const u64,
    pub used_bytes: *const u64,
    pub capacity_bytes: u64,
    pub capacity_items: u64,
    pub sample: Option<unsafe extern "C" fn(host: *const loom_host, ret: *mut *mut loom_entry,
        n: usize) -> usize>,
    pub hash: Option<unsafe extern "C" fn(host: *const loom_host, e: *const loom_entry) -> u64>,
    pub memory_usage: Option<unsafe extern "C" fn(host: *const loom_host,
        e: *const loom_entry) -> u64>,
    pub prefetch: Option<unsafe extern "C" fn(host: *const loom_host, e: *const loom_entry) -> u64>,
    pub written_bytes: *const u64,
}
record!(loom_eviction_env, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_evict_request {
    pub struct_size: u32,
    pub may_reject: bool,
    pub reject: bool,
    pub may_decline: bool,
    pub declined: bool,
    pub for_large_write: bool,
    pub was_declined: bool,
    pub bytes: u64,
    pub items: u64,
    pub new_hash: u64,
    pub new_bytes: u64,
}
record!(loom_evict_request, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_eviction_ops_touch {
    pub kind: u8,
    pub max: u8,
}
record!(loom_eviction_ops_touch);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_eviction_ops {
    pub struct_size: u32,
    pub instance_size: u32,
    pub required_features: u32,
    pub hints: u32,
    pub options: *const loom_option,
    pub validate_options: Option<unsafe extern "C" fn(this: *const c_void,
        host: *const loom_host) -> c_int>,
    pub option_changed: Option<unsafe extern "C" fn(this: *mut c_void, option: *const loom_option)>,
    pub reserved: [*mut c_void; 2],
    pub touch: loom_eviction_ops_touch,
    pub init: Option<unsafe extern "C" fn(this: *mut c_void, host: *const loom_host,
        env: *const loom_eviction_env) -> c_int>,
    pub fini: Option<unsafe extern "C" fn(this: *mut c_void)>,
    pub inserted: Option<unsafe extern "C" fn(this: *mut c_void, e: *mut loom_entry, hash: u64)>,
    pub removed: Option<unsafe extern "C" fn(this: *mut c_void, e: *mut loom_entry, hash: u64,
        why: loom_removal)>,
    pub evict: Option<unsafe extern "C" fn(this: *mut c_void,
        request: *mut loom_evict_request) -> *mut loom_entry>,
    pub restored: Option<unsafe extern "C" fn(this: *mut c_void, e: *mut loom_entry)>,
    pub accessed: Option<unsafe extern "C" fn(this: *mut c_void, e: *mut loom_entry, hash: u64)>,
    pub missed: Option<unsafe extern "C" fn(this: *mut c_void, hash: u64)>,
    pub moved: Option<unsafe extern "C" fn(this: *mut c_void, from: loom_ref, to: *mut loom_entry)>,
    pub cleared: Option<unsafe extern "C" fn(this: *mut c_void)>,
    pub capacity_changed: Option<unsafe extern "C" fn(this: *mut c_void)>,
    pub verify: Option<unsafe extern "C" fn(this: *mut c_void, n_resident: usize) -> bool>,
    pub size_changed: Option<unsafe extern "C" fn(this: *mut c_void, e: *mut loom_entry,
        before: u64)>,
    pub missed_late: Option<unsafe extern "C" fn(this: *mut c_void, e: *mut loom_entry, hash: u64)>,
}
record!(loom_eviction_ops, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_http {
    pub struct_size: u32,
    pub serve: Option<unsafe extern "C" fn(host: *const loom_host, bind: *const c_char, port: u32,
        path: *const c_char, content_type: *const c_char,
        body: Option<unsafe extern "C" fn(arg: *mut c_void, out: *mut loom_writer) -> c_int>,
        arg: *mut c_void) -> c_int>,
}
record!(loom_http, struct_size);

pub type loom_metric_kind = u32;
pub const LOOM_METRIC_COUNTER: loom_metric_kind = 1;
pub const LOOM_METRIC_GAUGE: loom_metric_kind = 2;
pub const LOOM_METRIC_HISTOGRAM: loom_metric_kind = 3;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_metric {
    pub struct_size: u32,
    pub kind: u32,
    pub name: *const c_char,
    pub help: *const c_char,
    pub labels: *const c_char,
    pub value: f64,
    pub count: u64,
    pub bounds: *const f64,
    pub buckets: *const u64,
    pub n_buckets: usize,
}
record!(loom_metric, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_metrics {
    pub struct_size: u32,
    pub collect: Option<unsafe extern "C" fn(ctx: *mut c_void,
        ret_n: *mut usize) -> *const *const loom_metric>,
    pub ctx: *mut c_void,
}
record!(loom_metrics, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_exporter_ops {
    pub struct_size: u32,
    pub instance_size: u32,
    pub required_features: u32,
    pub hints: u32,
    pub options: *const loom_option,
    pub validate_options: Option<unsafe extern "C" fn(this: *const c_void,
        host: *const loom_host) -> c_int>,
    pub option_changed: Option<unsafe extern "C" fn(this: *mut c_void, option: *const loom_option)>,
    pub reserved: [*mut c_void; 2],
    pub init: Option<unsafe extern "C" fn(this: *mut c_void, host: *const loom_host,
        source: *const loom_metrics) -> c_int>,
    pub fini: Option<unsafe extern "C" fn(this: *mut c_void)>,
}
record!(loom_exporter_ops, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_reply_item {
    pub kind: loom_reply,
    pub n: i64,
    pub text: loom_slice,
}
record!(loom_reply_item);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_script {
    pub struct_size: u32,
    pub is_restricted: bool,
    pub heap: *mut loom_heap,
    pub call: Option<unsafe extern "C" fn(_: *mut loom_script, argc: u32, argv: *const loom_slice,
        resp3: bool, ret: *mut loom_slice) -> c_int>,
    pub next_item: Option<unsafe extern "C" fn(reply: *mut loom_slice, ret: *mut loom_reply_item)>,
    pub forward_reply: Option<unsafe extern "C" fn(_: *mut loom_script, reply: *mut loom_slice)>,
    pub command_exists: Option<unsafe extern "C" fn(_: *mut loom_script,
        command: loom_slice) -> bool>,
    pub acl_check: Option<unsafe extern "C" fn(_: *mut loom_script, argc: u32,
        argv: *const loom_slice) -> c_int>,
    pub poll: Option<unsafe extern "C" fn(_: *mut loom_script) -> c_int>,
    pub seed: Option<unsafe extern "C" fn(_: *mut loom_script, seed: u64)>,
    pub log: Option<unsafe extern "C" fn(_: *mut loom_script, level: loom_log_level,
        line: *const c_char)>,
    pub account_memory: Option<unsafe extern "C" fn(bytes: i64) -> c_int>,
    pub roll_back: Option<unsafe extern "C" fn(_: *mut loom_script)>,
    pub must_stop: Option<unsafe extern "C" fn(_: *mut loom_script) -> bool>,
}
record!(loom_script, struct_size);

pub type loom_function_flag = u32;
pub const LOOM_FUNCTION_NO_WRITES: loom_function_flag = 1;
pub const LOOM_FUNCTION_ALLOW_OOM: loom_function_flag = 2;
pub const LOOM_FUNCTION_ALLOW_STALE: loom_function_flag = 4;
pub const LOOM_FUNCTION_NO_CLUSTER: loom_function_flag = 8;
pub const LOOM_FUNCTION_ALLOW_MULTI_SLOT: loom_function_flag = 16;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_script_code {
    pub struct_size: u32,
    pub is_library: bool,
    pub text: loom_slice,
    pub code: loom_slice,
    pub hash: u64,
    pub function: loom_slice,
    pub n_keys: u32,
    pub n_args: u32,
    pub keys: *const loom_slice,
    pub args: *const loom_slice,
    pub add_function: Option<unsafe extern "C" fn(call: *mut loom_call,
        source: *const loom_script_code, name: loom_slice, description: loom_slice,
        flags: u32) -> c_int>,
    pub library_id: u64,
    pub library_generation: u64,
    pub is_preview: bool,
}
record!(loom_script_code, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_language {
    pub struct_size: u32,
    pub name: *const c_char,
    pub run: Option<unsafe extern "C" fn(call: *mut loom_call,
        source: *const loom_script_code) -> bool>,
    pub compile: Option<unsafe extern "C" fn(call: *mut loom_call,
        source: *const loom_script_code) -> bool>,
    pub cached_bytes: Option<unsafe extern "C" fn(this: *const c_void) -> u64>,
    pub drop_cache: Option<unsafe extern "C" fn(this: *const c_void)>,
}
record!(loom_language, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_requests {
    pub struct_size: u32,
    pub is_authenticated: bool,
    pub submit: Option<unsafe extern "C" fn(_: *mut loom_requests, argc: u32,
        argv: *const loom_slice, note: loom_slice)>,
    pub missing_bytes: u64,
    pub has_unrendered: bool,
    pub waits: bool,
}
record!(loom_requests, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_response {
    pub struct_size: u32,
    pub note: loom_slice,
    pub n_items: usize,
    pub items: *const loom_reply_item,
    pub out: *mut loom_writer,
    pub follow_ups: *mut loom_requests,
    pub disconnect: Option<unsafe extern "C" fn(_: *const loom_response, reason: loom_slice)>,
}
record!(loom_response, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_protocol_ops {
    pub struct_size: u32,
    pub instance_size: u32,
    pub required_features: u32,
    pub hints: u32,
    pub options: *const loom_option,
    pub validate_options: Option<unsafe extern "C" fn(this: *const c_void,
        host: *const loom_host) -> c_int>,
    pub option_changed: Option<unsafe extern "C" fn(this: *mut c_void, option: *const loom_option)>,
    pub reserved: [*mut c_void; 2],
    pub state_size: u64,
    pub parse: Option<unsafe extern "C" fn(this: *const c_void, state: *mut c_void,
        input: loom_slice, requests: *mut loom_requests) -> i64>,
    pub render: Option<unsafe extern "C" fn(this: *const c_void, state: *mut c_void,
        response: *const loom_response)>,
    pub refusal: *const c_char,
    pub required_command: *const c_char,
    pub init: Option<unsafe extern "C" fn(this: *mut c_void, host: *const loom_host) -> c_int>,
    pub fini: Option<unsafe extern "C" fn(this: *mut c_void)>,
    pub refuse: Option<unsafe extern "C" fn(this: *const c_void, state: *mut c_void,
        head: loom_slice, requests: *mut loom_requests)>,
}
record!(loom_protocol_ops, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_source_row {
    pub struct_size: u32,
    pub id_bytes: u32,
    pub id: *const c_char,
    pub value: *const c_char,
    pub value_bytes: u64,
    pub version: u64,
}
record!(loom_source_row, struct_size);

pub type loom_source_failure = u32;
pub const LOOM_SOURCE_REJECTED: loom_source_failure = 1;
pub const LOOM_SOURCE_ROW_BUSY: loom_source_failure = 2;
pub const LOOM_SOURCE_UNAVAILABLE: loom_source_failure = 3;
pub const LOOM_SOURCE_UNKNOWN: loom_source_failure = 4;

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_source_batch {
    pub struct_size: u32,
    pub n_rows: u32,
    pub rows: *const *const loom_source_row,
    pub timeout_ms: u32,
    pub wants_fields: bool,
    pub found: Option<unsafe extern "C" fn(batch: *mut loom_source_batch, index: u32,
        value: *const c_void, len: usize, ttl_ms: u64)>,
    pub found_fields: Option<unsafe extern "C" fn(batch: *mut loom_source_batch, index: u32,
        pairs: *const loom_slice, n_fields: usize, ttl_ms: u64)>,
    pub absent: Option<unsafe extern "C" fn(batch: *mut loom_source_batch, index: u32)>,
    pub stored: Option<unsafe extern "C" fn(batch: *mut loom_source_batch, index: u32)>,
    pub not_applied: Option<unsafe extern "C" fn(batch: *mut loom_source_batch, index: u32)>,
    pub failed: Option<unsafe extern "C" fn(batch: *mut loom_source_batch, index: u32,
        reason: c_int, format: *const c_char, ...)>,
    pub flush: Option<unsafe extern "C" fn(batch: *mut loom_source_batch)>,
    pub check_memory: Option<unsafe extern "C" fn(batch: *mut loom_source_batch,
        more_bytes: u64) -> i64>,
}
record!(loom_source_batch, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_source_changes {
    pub struct_size: u32,
    pub timeout_ms: u32,
    pub is_heartbeat: bool,
    pub changed: Option<unsafe extern "C" fn(changes: *mut loom_source_changes, id: *const c_char,
        id_bytes: usize)>,
    pub failed: Option<unsafe extern "C" fn(changes: *mut loom_source_changes,
        format: *const c_char, ...)>,
}
record!(loom_source_changes, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_source_env {
    pub struct_size: u32,
    pub stores: bool,
    pub deletes: bool,
    pub name: *const c_char,
    pub value_max_bytes: u64,
}
record!(loom_source_env, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_source_ops {
    pub struct_size: u32,
    pub instance_size: u32,
    pub required_features: u32,
    pub hints: u32,
    pub options: *const loom_option,
    pub validate_options: Option<unsafe extern "C" fn(this: *const c_void,
        host: *const loom_host) -> c_int>,
    pub option_changed: Option<unsafe extern "C" fn(this: *mut c_void, option: *const loom_option)>,
    pub reserved: [*mut c_void; 2],
    pub worker_size: u64,
    pub load: Option<unsafe extern "C" fn(this: *mut c_void, worker: *mut c_void,
        batch: *mut loom_source_batch)>,
    pub store: Option<unsafe extern "C" fn(this: *mut c_void, worker: *mut c_void,
        batch: *mut loom_source_batch)>,
    pub listen: Option<unsafe extern "C" fn(this: *mut c_void, worker: *mut c_void,
        changes: *mut loom_source_changes)>,
    pub close: Option<unsafe extern "C" fn(this: *mut c_void, worker: *mut c_void)>,
    pub init: Option<unsafe extern "C" fn(this: *mut c_void, host: *const loom_host,
        env: *const loom_source_env) -> c_int>,
    pub fini: Option<unsafe extern "C" fn(this: *mut c_void)>,
    pub loads_fields: bool,
}
record!(loom_source_ops, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_storage_io {
    pub struct_size: u32,
    pub result: i32,
    pub location: u64,
    pub meta: *const c_char,
    pub value: *mut c_char,
    pub meta_bytes: u32,
    pub value_bytes: u32,
}
record!(loom_storage_io, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_storage_env {
    pub struct_size: u32,
    pub is_warm: bool,
    pub capacity_bytes: u64,
    pub moved: Option<unsafe extern "C" fn(host: *const loom_host, from: *const loom_storage_io,
        to: u64) -> c_int>,
}
record!(loom_storage_env, struct_size);

#[repr(C)]
#[derive(Clone, Copy)]
pub struct loom_storage_ops {
    pub struct_size: u32,
    pub instance_size: u32,
    pub required_features: u32,
    pub hints: u32,
    pub options: *const loom_option,
    pub validate_options: Option<unsafe extern "C" fn(this: *const c_void,
        host: *const loom_host) -> c_int>,
    pub option_changed: Option<unsafe extern "C" fn(this: *mut c_void, option: *const loom_option)>,
    pub reserved: [*mut c_void; 2],
    pub init: Option<unsafe extern "C" fn(this: *mut c_void, host: *const loom_host,
        env: *const loom_storage_env) -> c_int>,
    pub fini: Option<unsafe extern "C" fn(this: *mut c_void)>,
    pub put: Option<unsafe extern "C" fn(this: *mut c_void, ios: *const *mut loom_storage_io,
        n: usize)>,
    pub get: Option<unsafe extern "C" fn(this: *mut c_void, ios: *const *mut loom_storage_io,
        n: usize)>,
    pub remove: Option<unsafe extern "C" fn(this: *mut c_void, ios: *const *mut loom_storage_io,
        n: usize)>,
    pub stored_size: Option<unsafe extern "C" fn(this: *const c_void, metadata_bytes: u32,
        value_bytes: u32) -> u64>,
    pub tick: Option<unsafe extern "C" fn(this: *mut c_void) -> bool>,
    pub sync: Option<unsafe extern "C" fn(this: *mut c_void) -> c_int>,
    pub recover: Option<unsafe extern "C" fn(this: *mut c_void,
        found: Option<unsafe extern "C" fn(ctx: *mut c_void, io: *const loom_storage_io) -> c_int>,
        ctx: *mut c_void) -> c_int>,
    pub parallel_reads: Option<unsafe extern "C" fn(this: *const c_void) -> usize>,
    pub try_get: Option<unsafe extern "C" fn(this: *mut c_void,
        io: *const loom_storage_io) -> bool>,
}
record!(loom_storage_ops, struct_size);
