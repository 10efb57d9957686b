"""The plugin's process: the handshake of go-plugin, mutual TLS, and its end."""

import base64
import os
import signal
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from io import TextIOWrapper
from typing import NoReturn

import grpc
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from ._policy import Factory
from ._service import PolicyService

_SERVING = b"\x08\x01"  # an encoded grpc.health.v1.HealthCheckResponse


def serve(factory: Factory, *, name: str, budget: timedelta | None = None) -> NoReturn:
    """Runs a plugin until ackproxy stops it. Call it in the main thread, before anything is printed.

    factory makes the policy, and may be its class or a coroutine.
    A KeyError, ValueError or TypeError refuses the configuration.
    After an UnavailableError or any other exception, ackproxy keeps trying.
    name appears in logs. budget is the time for a decision, 50 ms by default.
    """
    if os.environ.get("ACKPROXY_PLUGIN") != "share-group-policy":
        sys.exit("This program is a plugin, and ackproxy has to start it: see docs/policies.md.")
    # systemd may signal all processes of a service, but ackproxy needs its plugins during a drain. Child processes
    # would inherit SIG_IGN.
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: None)
    if isinstance(sys.stdout, TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True)  # ackproxy logs what the policy prints

    health = grpc.method_handlers_generic_handler(
        "grpc.health.v1.Health", {"Check": grpc.unary_unary_rpc_method_handler(lambda *_: _SERVING)}
    )
    server = grpc.server(ThreadPoolExecutor(max_workers=8), [PolicyService(factory, name, budget).handler(), health])
    credentials, certificate = _credentials(os.environ["PLUGIN_CLIENT_CERT"].encode())
    path = os.path.join(os.environ["PLUGIN_UNIX_SOCKET_DIR"], "plugin")
    server.add_secure_port("unix:" + path, credentials)
    server.start()
    print(f"1|1|unix|{path}|grpc|{base64.b64encode(certificate).decode().rstrip('=')}", flush=True)

    sys.stdin.buffer.read()  # ends when ackproxy stops the plugin, or dies
    os._exit(0)  # sys.exit would wait for a decision that hangs


def _credentials(host_certificate: bytes) -> tuple[grpc.ServerCredentials, bytes]:
    """Returns credentials that admit only ackproxy, and their new certificate as DER."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "localhost")])
    now = datetime.now(UTC)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - timedelta(hours=1))
        .not_valid_after(now + timedelta(days=10000))
        .add_extension(x509.SubjectAlternativeName([x509.DNSName("localhost")]), critical=False)
        .sign(key, hashes.SHA256())
    )
    pair = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()), certificate.public_bytes(Encoding.PEM)
    credentials = grpc.ssl_server_credentials([pair], host_certificate, require_client_auth=True)
    return credentials, certificate.public_bytes(Encoding.DER)
