"""This module creates certificate authorities (CAs), valid and invalid certificates, revocation lists and TLS nodes."""
import datetime
import ipaddress
import itertools
import ssl

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

PEM = serialization.Encoding.PEM
USES = {"server": ExtendedKeyUsageOID.SERVER_AUTH, "client": ExtendedKeyUsageOID.CLIENT_AUTH}
_numbers = itertools.count(1)


def _in_days(days):
    return datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(days=days)


def _usage(of_authority):
    return x509.KeyUsage(not of_authority, False, False, False, False, of_authority, of_authority, False, False)


class Certificate:
    """A Certificate is stored in its own directory, in cert-manager's layout. It is self-signed if issuer is None."""

    def __init__(self, scene, name, issuer=None, *, hosts=("localhost",), uses=("server", "client"), days=90,
                 from_days=-30, is_authority=False, rsa_bits=None):
        self.scene, self.issuer = scene, issuer
        self.private = rsa.generate_private_key(65537, rsa_bits) if rsa_bits else \
            ec.generate_private_key(ec.SECP256R1())
        self.subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        signer, public = issuer or self, self.private.public_key()
        builder = x509.CertificateBuilder(signer.subject, self.subject, public, x509.random_serial_number()) \
            .not_valid_before(_in_days(from_days)).not_valid_after(_in_days(days)) \
            .add_extension(x509.BasicConstraints(is_authority, None), True) \
            .add_extension(_usage(is_authority), True) \
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(public), False) \
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.private.public_key()), False)
        if not is_authority:
            names = [x509.DNSName(host) for host in hosts]
            names += [x509.IPAddress(ipaddress.ip_address("127.0.0.1"))] * ("localhost" in hosts)
            builder = builder.add_extension(x509.SubjectAlternativeName(names), False) \
                .add_extension(x509.ExtendedKeyUsage([USES[use] for use in uses]), False)
        self.x509 = builder.sign(signer.private, hashes.SHA256())
        self.chain = self.x509.public_bytes(PEM) + (issuer.chain if issuer and issuer.issuer else b"")
        self.directory = scene.directory / f"certificate-{next(_numbers)}"
        self.directory.mkdir()
        self.crt, self.key, self.ca = (self.directory / file for file in ("tls.crt", "tls.key", "ca.crt"))
        self.crt.write_bytes(self.chain)
        self.key.write_bytes(self.key_bytes())
        self.ca.write_bytes(issuer.ca.read_bytes() if issuer else self.chain)

    def key_bytes(self, password=None):
        how = serialization.BestAvailableEncryption(password) if password else serialization.NoEncryption()
        return self.private.private_bytes(PEM, serialization.PrivateFormat.PKCS8, how)

    def options(self):
        return {"tls__cert_file": self.crt, "tls__key_file": self.key, "tls__ca_file": self.ca}


class Authority(Certificate):
    def __init__(self, scene, issuer=None):
        super().__init__(scene, f"authority {next(_numbers)}", issuer, days=900, is_authority=True)

    def issue(self, name="node", **how):
        return Certificate(self.scene, name, self, **how)

    def crl(self, *revoked, days=7):
        builder = x509.CertificateRevocationListBuilder().issuer_name(self.subject) \
            .last_update(_in_days(-2)).next_update(_in_days(days))
        for one in revoked:
            builder = builder.add_revoked_certificate(
                x509.RevokedCertificateBuilder().serial_number(one.x509.serial_number)
                .revocation_date(_in_days(-1)).build())
        return builder.sign(self.private, hashes.SHA256()).public_bytes(PEM)

    def client(self, showing=None, version=None):
        """Returns the SSL context of a client that trusts this CA. `showing` is an optional client certificate."""
        context = ssl.create_default_context(cafile=self.ca)
        context.set_ecdh_curve("prime256v1")  # The machine may prefer P-384, which is ten times slower.
        if showing:
            context.load_cert_chain(showing.crt, showing.key)
        if version:
            context.minimum_version = context.maximum_version = version
        return context

    def node(self, certificate=None, **options):
        """Starts a node with TLS on the client port. Its wire() and http() use TLS if the port requires it."""
        options = {"tls__clients": "on", **(certificate or self.issue()).options(), **options}
        node = self.scene.node(**options)
        node.tls = self.client()
        node.https = node.tls if options.get("tls__http") == "on" else None
        return node


def replace(path, data):
    """Replaces the file atomically, as a careful operator would."""
    path.with_suffix(".new").write_bytes(data)
    path.with_suffix(".new").replace(path)
