//! This example is the discovery plugin of listfile.c, written in Rust without any crate.
//!
//!     cp "$(pkg-config --variable=helperdir loomcache)/loomcache.rs" .
//!     rustc --edition 2021 --crate-type cdylib -O -C panic=abort listfile.rs \
//!         -o discovery_listfile_rs.so
mod loomcache;
use loomcache::*;

use std::ffi::{CStr, CString};

/// This struct is the plugin's instance. The host allocates it zeroed and sets the option.
#[repr(C)]
struct Discovery {
    path: *const c_char, // OPTIONS relies on the offset 0.
    sink: *const loom_discovery_sink,
}

fn read_peers(path: &CStr) -> Option<Vec<(CString, CString, u16)>> {
    let lines = std::fs::read_to_string(path.to_str().ok()?).ok()?;
    lines.lines().filter(|line| !line.trim().is_empty()).map(|line| {
        let mut words = line.split_whitespace();
        let (name, host) = (CString::new(words.next()?).ok()?, CString::new(words.next()?).ok()?);
        Some((name, host, words.next()?.parse().ok()?))
    }).collect()
}

unsafe extern "C" fn look(this: *mut c_void) {
    let discovery = &*this.cast::<Discovery>();
    let sink = &*discovery.sink;
    match read_peers(CStr::from_ptr(discovery.path)) {
        Some(lines) => {
            let peers: Vec<_> = lines.iter().map(|(name, host, port)| loom_peer {
                name: name.as_ptr(), host: host.as_ptr(), port: *port, ..loom_peer::EMPTY
            }).collect();
            sink.set_peers.unwrap()(sink.ctx, peers.as_ptr(), peers.len())
        }
        None => sink.failed.unwrap()(sink.ctx, LOOM_E_IO,
            loom_text!("cannot read the peer file as lines of: name host port")),
    }
}

unsafe extern "C" fn init(this: *mut c_void, host: *const loom_host,
                          sink: *const loom_discovery_sink) -> c_int {
    let timers = (*host).extension.unwrap()(host, LOOM_EXT_LOOP).cast::<loom_loop>();
    if timers.is_null() {
        return LOOM_E_UNSUPPORTED;
    }
    (*this.cast::<Discovery>()).sink = sink;
    if (*timers).timer.unwrap()(host, 1000, 1000, Some(look), this) == 0 {
        return LOOM_E_NOMEM;
    }
    look(this);
    0
}

static OPTIONS: [loom_option; 2] = [
    loom_option {
        r#type: LOOM_OPT_STR as u16,
        flags: LOOM_OPTION_REQUIRED as u16,
        key: loom_text!("path"),
        default_value: loom_text!("/etc/loomcache/peers"),
        help: loom_text!("A file with one node per line: name host port."),
        offset: 0,
        ..loom_option::EMPTY
    },
    loom_option::END,
];

static OPS: loom_discovery_ops = loom_discovery_ops {
    instance_size: std::mem::size_of::<Discovery>() as u32,
    options: OPTIONS.as_ptr(),
    init: Some(init),
    ..loom_discovery_ops::EMPTY
};

loom_define_plugin!("You", "1.0", "Apache-2.0",
    (LOOM_KIND_DISCOVERY, "listfile_rs", "Reads the peers from a file.", OPS));
