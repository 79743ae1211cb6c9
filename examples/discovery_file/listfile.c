/* This example discovery plugin reads the peers from a file once per second. Each line of the file
 * has the form "name host port". */
#include <loomcache/discovery.h>

#include <stdio.h>

#define PEERS_MAX 64

/* This struct is the plugin's instance. A node has one, which is used on the control thread. */
struct discovery {
    const char *path; /* The host sets this option. */
    const struct loom_discovery_sink *sink;
    struct loom_peer peers[PEERS_MAX];
    char names[PEERS_MAX][128], hosts[PEERS_MAX][128];
};

/* read_peers() reads the file and reports the complete set of peers. Reading a small local file is
 * acceptable on the control thread. Work that may block needs a thread of its own. */
static void read_peers(void *self)
{
    struct discovery *d = self;
    FILE *file = fopen(d->path, "re");
    unsigned short port;
    size_t n = 0;

    if (file == NULL) {
        d->sink->failed(d->sink->ctx, LOOM_E_IO, "cannot open the peer list file");
        return;
    }
    for (; n < PEERS_MAX && fscanf(file, "%127s %127s %hu", d->names[n], d->hosts[n], &port) == 3;
         n++)
        d->peers[n] = (struct loom_peer)LOOM_PEER(d->names[n], d->hosts[n], port);
    if (feof(file) || n == PEERS_MAX) d->sink->set_peers(d->sink->ctx, d->peers, n);
    else
        d->sink->failed(d->sink->ctx, LOOM_E_INVALID,
                        "invalid line in the peer list file: expected \"name host port\"");
    fclose(file);
}

static int validate_options(const void *self, const struct loom_host *host)
{
    if (((const struct discovery *)self)->path[0] == '/') return 0;
    return host->set_error(host, LOOM_E_CONFIG, "path",
                           "expected an absolute path, which begins with /");
}

static int init(void *self, const struct loom_host *host, const struct loom_discovery_sink *sink)
{
    const struct loom_loop *loop = host->extension(host, LOOM_EXT_LOOP);

    if (loop == NULL)
        return host->set_error(host, LOOM_E_UNSUPPORTED, NULL,
                               "the host does not provide the extension " LOOM_EXT_LOOP);
    ((struct discovery *)self)->sink = sink;
    if (loop->timer(host, 1000, 1000, read_peers, self) == 0) return LOOM_E_NOMEM;
    read_peers(self);
    return 0;
}

static const struct loom_option options[] = {
    LOOM_OPTION_FLAGS(
        LOOM_OPTION_REQUIRED, STR, "path", struct discovery, path, "/etc/loomcache/peers", 0, 0,
        "The absolute path of a file that lists one node per line, as: name host port."),
    LOOM_OPTION_END,
};

static const struct loom_discovery_ops ops = {
    .struct_size = sizeof ops,
    .instance_size = sizeof(struct discovery),
    .options = options,
    .validate_options = validate_options,
    .init = init,
    .refresh = read_peers,
};

LOOM_PLUGIN("You", "1.0", "Apache-2.0",
            LOOM_PROVIDES_DISCOVERY("listfile", "Reads the peers from a file.", &ops))
