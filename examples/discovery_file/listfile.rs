//! This example is the discovery plugin of listfile.c, written in Rust without any crate. The
//! structs of ABI 1 never change, so this file declares the parts of them that it uses. A panic
//! must not unwind into the host, so build the plugin with panic=abort:
//!
//!     rustc --edition 2021 --crate-type cdylib -O -C panic=abort listfile.rs -o discovery_listfile_rs.so
#![allow(dead_code)] // Some fields are read only by the host.

use std::ffi::{CStr, CString};
use std::mem::size_of;
use std::os::raw::{c_char, c_int, c_void};
use std::ptr::null;

type Text = *const c_char;
type Unused = *const c_void;

#[repr(C)]
struct Host {
    struct_size: u32,
    partition: u32,
    before: [Unused; 9], // The members of struct loom_host from `version` to `gauge`.
    extension: unsafe extern "C" fn(*const Host, Text) -> *const Loop,
}
#[repr(C)]
struct Loop {
    struct_size: u32,
    timer: unsafe extern "C" fn(*const Host, u32, u32, unsafe extern "C" fn(*mut Discovery), *mut Discovery) -> u64,
}
#[repr(C)]
struct Peer { struct_size: u32, port: u16, cluster_port: u16, name: Text, host: Text, zone: Text, machine: Text }
#[repr(C)]
struct Sink {
    struct_size: u32,
    set_peers: unsafe extern "C" fn(*mut c_void, *const Peer, usize),
    failed: unsafe extern "C" fn(*mut c_void, c_int, Text),
    ctx: *mut c_void,
}
#[repr(C)]
struct Setting { struct_size: u32, kind: u16, flags: u16, key: Text, default_value: Text, help: Text, offset: u64, range: [f64; 2], choices: Unused }
#[repr(C)]
struct Ops {
    struct_size: u32,
    instance_size: u32,
    required_features: u32,
    hints: u32,
    options: *const Setting,
    unused: [Unused; 4], // The members from `validate_options` to `reserved`.
    init: unsafe extern "C" fn(*mut Discovery, *const Host, *const Sink) -> c_int,
}
#[repr(C)]
struct Descriptor { struct_size: u64, kind: Text, name: Text, description: Text, ops: *const Ops }
#[repr(C)]
pub struct Plugin { struct_size: u32, abi: u32, vendor: Text, version: Text, license: Text, descriptors: *const Descriptor }

const E_NOMEM: c_int = -1;
const E_UNSUPPORTED: c_int = -3;
const E_IO: c_int = -5;
const OPT_STR: u16 = 5;
const REQUIRED: u16 = 1;

macro_rules! text {
    ($words:literal) => { concat!($words, "\0").as_ptr() as Text };
}

/// This struct is the plugin's instance. The host allocates it zeroed and sets the option.
#[repr(C)]
struct Discovery { path: Text, sink: *const Sink }

fn read_peers(path: &CStr) -> Option<Vec<(CString, CString, u16)>> {
    let lines = std::fs::read_to_string(path.to_str().ok()?).ok()?;
    lines.lines().filter(|line| !line.trim().is_empty()).map(|line| {
        let mut words = line.split_whitespace();
        Some((CString::new(words.next()?).ok()?, CString::new(words.next()?).ok()?, words.next()?.parse().ok()?))
    }).collect()
}

unsafe extern "C" fn look(this: *mut Discovery) {
    let sink = &*(*this).sink;
    match read_peers(CStr::from_ptr((*this).path)) {
        Some(lines) => {
            let peers: Vec<Peer> = lines.iter().map(|(name, host, port)| Peer {
                struct_size: size_of::<Peer>() as u32, port: *port, cluster_port: 0,
                name: name.as_ptr(), host: host.as_ptr(), zone: null(), machine: null(),
            }).collect();
            (sink.set_peers)(sink.ctx, peers.as_ptr(), peers.len())
        }
        None => (sink.failed)(sink.ctx, E_IO, text!("cannot read the peer file as lines of: name host port")),
    }
}

unsafe extern "C" fn init(this: *mut Discovery, host: *const Host, sink: *const Sink) -> c_int {
    let timers = ((*host).extension)(host, text!("loom.loop/1"));
    if timers.is_null() {
        return E_UNSUPPORTED;
    }
    (*this).sink = sink;
    if ((*timers).timer)(host, 1000, 1000, look, this) == 0 {
        return E_NOMEM;
    }
    look(this);
    0
}

/// The tables are constant, so any thread may read them.
struct Shared<T>(T);
unsafe impl<T> Sync for Shared<T> {}

const END: Setting = Setting { struct_size: 0, kind: 0, flags: 0, key: null(), default_value: null(), help: null(), offset: 0, range: [0.0; 2], choices: null() };
static OPTIONS: Shared<[Setting; 2]> = Shared([
    Setting { struct_size: size_of::<Setting>() as u32, kind: OPT_STR, flags: REQUIRED, key: text!("path"),
              default_value: text!("/etc/loomcache/peers"), help: text!("A file with one node per line: name host port."), ..END },
    END,
]);
static OPS: Shared<Ops> = Shared(Ops {
    struct_size: size_of::<Ops>() as u32, instance_size: size_of::<Discovery>() as u32, required_features: 0,
    hints: 0, options: OPTIONS.0.as_ptr(), unused: [null(); 4], init,
});
static DESCRIPTORS: Shared<[Descriptor; 2]> = Shared([
    Descriptor { struct_size: size_of::<Descriptor>() as u64, kind: text!("loom.discovery/1"), name: text!("listfile_rs"),
                 description: text!("Reads the peers from a file."), ops: &OPS.0 },
    Descriptor { struct_size: 0, kind: null(), name: null(), description: null(), ops: null() },
]);
static PLUGIN: Shared<Plugin> = Shared(Plugin {
    struct_size: size_of::<Plugin>() as u32, abi: 1000, vendor: text!("You"), version: text!("1.0"),
    license: text!("Apache-2.0"), descriptors: DESCRIPTORS.0.as_ptr(),
});

#[no_mangle]
pub extern "C" fn loom_plugin_entry() -> *const Plugin {
    &PLUGIN.0
}
