//! This example is the second chance policy of the eviction tutorial, written in Rust without any
//! crate. It evicts the oldest entry that has not been used since it was queued.
//!
//!     cp "$(pkg-config --variable=helperdir loomcache)/loomcache.rs" .
//!     rustc --edition 2021 --crate-type cdylib -O -C panic=abort chance.rs -o eviction_chance.so
//!     loomcache-check eviction_chance.so
mod loomcache;
use loomcache::*;

/// Each partition has one instance. The host allocates it zeroed and stores the option in it.
#[repr(C)]
struct Policy {
    max_scan: u32, // OPTIONS relies on the offset 0.
    space: loom_space,
    queue: loom_list,
    requeued: *mut u64,
}

/// The host never calls one instance from two threads at once.
unsafe fn policy<'a>(this: *mut c_void) -> &'a mut Policy {
    &mut *this.cast()
}

unsafe extern "C" fn init(this: *mut c_void, host: *const loom_host,
                          env: *const loom_eviction_env) -> c_int {
    let p = policy(this);
    let help = loom_text!("Entries that received a second chance.");
    p.space = (*env).space;
    p.requeued = (*host).counter.unwrap()(host, loom_text!("requeued"), help);
    0
}

unsafe extern "C" fn inserted(this: *mut c_void, e: *mut loom_entry, _hash: u64) {
    let p = policy(this);
    loom_list_push(&p.space, &mut p.queue, e);
}

unsafe extern "C" fn removed(this: *mut c_void, e: *mut loom_entry, _hash: u64, why: loom_removal) {
    let p = policy(this);
    // evict() has already unlinked an evicted entry.
    if why != LOOM_REMOVAL_EVICTED {
        loom_list_remove(&p.space, &mut p.queue, e);
    }
}

unsafe extern "C" fn evict(this: *mut c_void, _: *mut loom_evict_request) -> *mut loom_entry {
    const HITS: u8 = LOOM_TOUCH_COUNT_MASK as u8;
    let p = policy(this);
    let mut scanned = 0;
    while p.queue.n > 0 {
        let e = loom_entry_at(&p.space, p.queue.oldest);
        loom_list_remove(&p.space, &mut p.queue, e);
        scanned += 1;
        if (*e).touch & HITS == 0 || scanned == p.max_scan {
            return e;
        }
        (*e).touch &= !HITS;
        loom_list_push(&p.space, &mut p.queue, e);
        loom_counter_add(p.requeued, 1);
    }
    std::ptr::null_mut()
}

unsafe extern "C" fn restored(this: *mut c_void, e: *mut loom_entry) {
    inserted(this, e, 0);
}

unsafe extern "C" fn moved(this: *mut c_void, from: loom_ref, to: *mut loom_entry) {
    let p = policy(this);
    loom_list_moved(&p.space, &mut p.queue, from, to);
}

unsafe extern "C" fn verify(this: *mut c_void, n_resident: usize) -> bool {
    let p = policy(this);
    p.queue.n as usize == n_resident && loom_list_verify(&p.space, &p.queue)
}

static OPTIONS: [loom_option; 2] = [
    loom_option {
        r#type: LOOM_OPT_U32 as u16,
        key: loom_text!("max_scan"),
        default_value: loom_text!("1024"),
        help: loom_text!("The maximum number of entries that one eviction examines."),
        offset: 0,
        min: 1.0,
        max: 4096.0,
        ..loom_option::EMPTY
    },
    loom_option::END,
];

static OPS: loom_eviction_ops = loom_eviction_ops {
    instance_size: std::mem::size_of::<Policy>() as u32,
    options: OPTIONS.as_ptr(),
    touch: loom_eviction_ops_touch { kind: LOOM_TOUCH_COUNT as u8, max: 1 },
    init: Some(init),
    inserted: Some(inserted),
    removed: Some(removed),
    evict: Some(evict),
    restored: Some(restored),
    moved: Some(moved),
    verify: Some(verify),
    ..loom_eviction_ops::EMPTY
};

loom_define_plugin!("You", "1.0", "Apache-2.0",
    (LOOM_KIND_EVICTION, "chance", "FIFO with a second chance for used entries.", OPS));
