#!/usr/bin/env python3
"""This module is a small authoritative DNS server that returns CoreDNS' records for a headless Kubernetes Service.

It serves A, AAAA, SRV, PTR, SOA and NS over UDP and TCP, from a Zone object or a JSON file that is re-read on change:
  {"domain":"cluster.local","ttl":5,"upstream":null,
   "services":[{"name":"loomcache-headless","namespace":"default","headless":true,"publish_not_ready":true,
     "ports":[{"name":"cache","protocol":"tcp","port":7654}],
     "endpoints":[{"hostname":"loomcache-0","ip":"10.0.0.2","ready":true}]}]}
Standalone: k8sdns.py --listen 127.0.0.1:5353 --file zone.json (faults: "fault":"drop"|"servfail"|"truncate"|"delay:ms")
It needs only the standard library."""
import argparse, ipaddress, json, os, random, socket, socketserver, struct, threading, time

A, NS, SOA, PTR, AAAA, SRV, OPT, ANY = 1, 2, 6, 12, 28, 33, 41, 255


def enc(name):
    out = b""
    for l in name.rstrip(".").split("."):
        if l:
            out += bytes([len(l)]) + l.encode()
    return out + b"\0"


def dec(buf, off):
    labels, jumped, end = [], False, off
    while True:
        n = buf[off]
        if n & 0xC0 == 0xC0:
            if not jumped:
                end = off + 2
            off = ((n & 0x3F) << 8) | buf[off + 1]
            jumped = True
            continue
        if n == 0:
            return ".".join(labels), (end if jumped else off + 1)
        labels.append(buf[off + 1 : off + 1 + n].decode("latin1"))
        off += 1 + n


class Zone:
    def __init__(self, cfg=None, path=None):
        self.path, self.mtime, self.lock = path, 0, threading.Lock()
        self.cfg = cfg or {"domain": "cluster.local", "ttl": 5, "services": []}
        self.queries = 0

    def current(self):
        if self.path:
            try:
                m = os.stat(self.path).st_mtime_ns
                if m != self.mtime:
                    with open(self.path) as f:
                        c = json.load(f)
                    self.cfg, self.mtime = c, m
            except (OSError, ValueError):
                pass  # Keep the last valid zone.
        return self.cfg

    def lookup(self, qname, qtype):
        """Returns (rcode, authoritative, answers, additional). A record is (name, type, ttl, rdata)."""
        cfg = self.current()
        dom = cfg.get("domain", "cluster.local")
        ttl = int(cfg.get("ttl", 5))
        q = qname.lower().rstrip(".")
        ans, add, exists = [], [], False
        ip_rr = lambda n, ip: (n, AAAA if ":" in ip else A, ttl, ipaddress.ip_address(ip).packed)
        if q.endswith(".arpa"):
            for s in cfg["services"]:
                for e in s["endpoints"]:
                    for ip in e.get("ips") or [e["ip"]]:
                        if ipaddress.ip_address(ip).reverse_pointer == q:
                            exists = True
                            if qtype in (PTR, ANY):
                                ans.append(
                                    (
                                        q,
                                        PTR,
                                        ttl,
                                        enc(
                                            "%s.%s.%s.svc.%s"
                                            % (e["hostname"], s["name"], s["namespace"], dom)
                                        ),
                                    )
                                )
            return (0 if exists else 3), True, ans, add
        if not (q == dom or q.endswith("." + dom)):
            return None, False, ans, add
        if q in (dom, "svc." + dom):
            exists = True
        for s in cfg["services"]:
            base = "%s.%s.svc.%s" % (s["name"], s["namespace"], dom)
            if base.endswith("." + q):
                exists = True
            if not (q == base or q.endswith("." + base)):
                continue
            eps = [e for e in s["endpoints"] if e.get("ready", True) or s.get("publish_not_ready")]
            ips = lambda e: e.get("ips") or [e["ip"]]
            if q == base:
                # As in CoreDNS, an existing headless Service without endpoints yields NODATA, not NXDOMAIN.
                exists = True
                for e in eps:
                    for ip in ips(e):
                        rr = ip_rr(q, ip)
                        if qtype in (rr[1], ANY):
                            ans.append(rr)
            else:
                sub = q[: -len(base) - 1]
                for e in eps:
                    if sub == e["hostname"]:
                        exists = True
                        for ip in ips(e):
                            rr = ip_rr(q, ip)
                            if qtype in (rr[1], ANY):
                                ans.append(rr)
                parts = sub.split(".")
                if len(parts) == 2 and parts[0].startswith("_") and parts[1].startswith("_"):
                    for p in s["ports"]:
                        if (
                            parts[0][1:] == p.get("name", "")
                            and parts[1][1:] == p.get("protocol", "tcp").lower()
                        ):
                            for e in eps:
                                exists = True
                                t = "%s.%s" % (e["hostname"], base)
                                if qtype in (SRV, ANY):
                                    ans.append(
                                        (
                                            q,
                                            SRV,
                                            ttl,
                                            struct.pack(">HHH", 0, 100 // max(1, len(eps)), p["port"])
                                            + enc(t),
                                        )
                                    )
                                    add += [ip_rr(t, ip) for ip in ips(e)]
        random.shuffle(ans)  # CoreDNS' loadbalance plugin also shuffles the answers.
        return (0 if exists else 3), True, ans, add

    def answer(self, pkt, tcp=False):
        cfg = self.current()
        fault = cfg.get("fault") or ""
        if len(pkt) < 12:
            return None
        qid, flags, qd = struct.unpack(">HHH", pkt[:6])
        if flags & 0x8000 or qd != 1:
            return None
        self.queries += 1
        qname, off = dec(pkt, 12)
        qtype, qclass = struct.unpack(">HH", pkt[off : off + 4])
        question = pkt[12 : off + 4]
        if fault == "drop":
            return None
        if fault.startswith("delay:"):
            time.sleep(int(fault[6:]) / 1000)
        if fault == "servfail":
            return struct.pack(">HHHHHH", qid, 0x8182 | (flags & 0x0100), 1, 0, 0, 0) + question
        rcode, aa, ans, add = self.lookup(qname, qtype)
        if rcode is None:
            up = cfg.get("upstream")
            if up and not tcp:
                try:
                    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as s:
                        s.settimeout(2)
                        s.sendto(pkt, (up, 53))
                        return s.recv(4096)
                except OSError:
                    pass
            return struct.pack(">HHHHHH", qid, 0x8185 | (flags & 0x0100), 1, 0, 0, 0) + question  # REFUSED
        dom = cfg.get("domain", "cluster.local")
        ttl = int(cfg.get("ttl", 5))
        auth = []
        if not ans:
            auth.append(
                (
                    dom,
                    SOA,
                    ttl,
                    enc("ns.dns." + dom)
                    + enc("hostmaster." + dom)
                    + struct.pack(">IIIII", int(time.time()), 7200, 1800, 86400, ttl),
                )
            )
        rr = lambda r: enc(r[0]) + struct.pack(">HHIH", r[1], 1, r[2], len(r[3])) + r[3]
        head = 0x8080 | (0x0400 if aa else 0) | (flags & 0x0100) | rcode
        body = question + b"".join(map(rr, ans)) + b"".join(map(rr, auth)) + b"".join(map(rr, add))
        limit = 512
        ar = struct.unpack(">H", pkt[10:12])[0]
        if ar and len(pkt) >= off + 15 and pkt[off + 4 : off + 7] == b"\0\0\x29":
            limit = max(512, struct.unpack(">H", pkt[off + 7 : off + 9])[0])
        if not tcp and (12 + len(body) > limit or fault == "truncate"):
            return struct.pack(">HHHHHH", qid, head | 0x0200, 1, 0, 0, 0) + question
        return struct.pack(">HHHHHH", qid, head, 1, len(ans), len(auth), len(add)) + body


class Server:
    def __init__(self, zone, addr, port):
        z = zone

        class U(socketserver.BaseRequestHandler):
            def handle(self):
                r = z.answer(self.request[0])
                if r:
                    self.request[1].sendto(r, self.client_address)

        class T(socketserver.StreamRequestHandler):
            timeout = 5

            def handle(self):
                try:
                    while True:
                        h = self.rfile.read(2)
                        if len(h) < 2:
                            return
                        r = z.answer(self.rfile.read(struct.unpack(">H", h)[0]), tcp=True)
                        if r is None:
                            return
                        self.wfile.write(struct.pack(">H", len(r)) + r)
                except OSError:
                    return

        fam = socket.AF_INET6 if ":" in addr else socket.AF_INET
        mk = lambda base: type(
            "S", (base,), dict(address_family=fam, allow_reuse_address=True, daemon_threads=True)
        )
        self.u = mk(socketserver.ThreadingUDPServer)((addr, port), U)
        self.t = mk(socketserver.ThreadingTCPServer)((addr, self.u.server_address[1]), T)
        self.port = self.u.server_address[1]
        for s in (self.u, self.t):
            threading.Thread(target=s.serve_forever, args=(0.1,), daemon=True).start()

    def close(self):
        for s in (self.u, self.t):
            s.shutdown()
            s.server_close()


if __name__ == "__main__":
    ap = argparse.ArgumentParser()
    ap.add_argument("--listen", default="127.0.0.1:5353")
    ap.add_argument("--file", required=True)
    a = ap.parse_args()
    host, port = a.listen.rsplit(":", 1)
    s = Server(Zone(path=a.file), host.strip("[]"), int(port))
    print("listening", host, s.port, flush=True)
    try:
        threading.Event().wait()
    except KeyboardInterrupt:
        pass
