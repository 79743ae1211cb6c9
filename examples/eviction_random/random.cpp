/* This example is the eviction policy of random.c, written in C++23 against the same plugin API.
 *
 * Two rules apply in C++. No exception may propagate into the host. The instance is raw zeroed
 * memory that contains the option values, so it must be a plain struct without constructors or
 * virtual functions. Keep an object that needs a constructor in a pointer member, create it in
 * init(), and delete it in fini(). */
#include <algorithm>
#include <array>
#include <type_traits>

#include <loomcache/eviction.h>

namespace {

constexpr std::size_t draws_max = 16;

struct Policy {
    uint32_t draws; // The host sets this option.
    const loom_host *host;
    const loom_eviction_env *env;
    uint64_t *evicted_bytes; // A metric that this policy registers.

    // Unlike loom_entry_bytes(), memory_usage() includes a value that is stored outside the entry.
    uint64_t size_of(const loom_entry *e) const noexcept { return env->memory_usage(host, e); }

    static Policy &of(void *self) noexcept { return *static_cast<Policy *>(self); }
};
static_assert(std::is_trivial_v<Policy> && std::is_standard_layout_v<Policy>);

int init(void *self, const loom_host *host, const loom_eviction_env *env) noexcept
{
    Policy &policy = Policy::of(self);

    policy.host = host;
    policy.env = env;
    policy.evicted_bytes =
        host->counter(host, "evicted_bytes", "Total size of the evicted entries in bytes.");
    return 0;
}

void inserted(void *, loom_entry *, uint64_t) noexcept {}
void restored(void *, loom_entry *) noexcept {}

void removed(void *self, loom_entry *e, uint64_t, loom_removal why) noexcept
{
    const Policy &policy = Policy::of(self);

    if (why == LOOM_REMOVAL_EVICTED) loom_counter_add(policy.evicted_bytes, policy.size_of(e));
}

loom_entry *evict(void *self, loom_evict_request *) noexcept
{
    const Policy &policy = Policy::of(self);
    std::array<loom_entry *, draws_max> drawn;
    const auto end =
        drawn.begin() + static_cast<std::ptrdiff_t>(
                            policy.env->sample(policy.host, drawn.data(), policy.draws));
    const auto largest =
        std::max_element(drawn.begin(), end, [&policy](const loom_entry *a, const loom_entry *b) {
            return policy.size_of(a) < policy.size_of(b);
        });

    return largest == end ? nullptr : *largest;
}

const loom_option options[] = {
    LOOM_OPTION(U32, "draws", Policy, draws, "1", 1, draws_max,
                "The number of entries to sample for each eviction. The largest is evicted."),
    LOOM_OPTION_END,
};

/* Designated initializers would have to follow the order of the members, so a lambda sets them. */
const loom_eviction_ops ops = [] {
    loom_eviction_ops o{};
    o.struct_size = sizeof o;
    o.instance_size = sizeof(Policy);
    o.touch.kind = LOOM_TOUCH_NONE;
    o.options = options;
    o.init = init;
    o.inserted = inserted;
    o.removed = removed;
    o.evict = evict;
    o.restored = restored;
    return o;
}();

} // namespace

LOOM_PLUGIN("You", "1.0", "Apache-2.0",
            LOOM_PROVIDES_EVICTION("random_cpp", "Evicts the largest of a few random entries.",
                                   &ops))
