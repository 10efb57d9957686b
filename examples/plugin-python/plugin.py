"""An example of a policy for ackproxy. When a consumer rejects a record of one topic, the policy releases the record instead, and the
broker delivers it again. The configuration is {"topic": "orders"}.

To write your own policy, change the class Retry. Everything below it is the same for every plugin.

policy_pb2.py is generated from policy.proto. To generate it again, run in the folder plugins/pluginpb:
    python3 -m pip install grpcio-tools==1.85.1
    python3 -m grpc_tools.protoc -I ackproxy/policy/v1 --python_out=../../examples/plugin-python policy.proto
"""

import base64
import datetime
import json
import os
import signal
import sys
import threading
from concurrent import futures

import grpc
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

import policy_pb2 as pb


class Retry:
    """Changes Reject to Release, except at a record's last delivery."""

    def __init__(self, config):
        self.topic = config["topic"]

    def decide(self, request):
        limit = request.delivery_limit.count or 5  # Kafka's default, if the request has none
        verdict = pb.Verdict()
        for p in request.partitions:
            if p.topic != self.topic:
                continue
            ack = 0  # index of the acknowledgement that belongs to a delivery; both lists are sorted by offset
            for delivery in p.acquired:
                while p.ranges[ack].last < delivery.first:
                    ack += 1
                if p.ranges[ack].type == pb.ACKNOWLEDGE_TYPE_REJECT and delivery.delivery_count < limit:
                    verdict.edits.add(topic_id=p.topic_id, partition=p.index, first=delivery.first, last=delivery.last,
                                      change=pb.ACKNOWLEDGE_TYPE_RELEASE, reason=f"{self.topic} may be tried again")
        return verdict


policy = None


def configure(request, context):
    global policy
    try:
        policy = Retry(json.loads(request.config))
    except KeyError as e:
        context.abort(grpc.StatusCode.INVALID_ARGUMENT, f"{e.args[0]} is missing")
    except (ValueError, TypeError) as e:
        context.abort(grpc.StatusCode.INVALID_ARGUMENT, f"config: {e!r}")
    return pb.ConfigureResponse(name="plugin-python", decides=True)


def decide(requests, context):
    for m in requests:
        if not m.HasField("request"):  # ackproxy no longer waits for this answer
            continue
        try:
            yield pb.DecideResponse(id=m.id, verdict=policy.decide(m.request))
        except Exception as e:
            yield pb.DecideResponse(id=m.id, error=repr(e))


def certificate():
    """Makes a key and a certificate for this run. ackproxy reads the certificate from the handshake line, and trusts no other."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "localhost")])
    now = datetime.datetime.now(datetime.timezone.utc)
    cert = (x509.CertificateBuilder().subject_name(name).issuer_name(name).public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - datetime.timedelta(hours=1)).not_valid_after(now + datetime.timedelta(days=10000))
            .add_extension(x509.SubjectAlternativeName([x509.DNSName("localhost")]), critical=False)
            .sign(key, hashes.SHA256()))
    pem = serialization.Encoding.PEM
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return private, cert.public_bytes(pem), cert.public_bytes(serialization.Encoding.DER)


def handler(service, methods):
    return grpc.method_handlers_generic_handler(service, methods)


def main():
    if os.environ.get("ACKPROXY_PLUGIN") != "share-group-policy":
        sys.exit("This program is a plugin, and ackproxy has to start it: see docs/policies.md.")

    # systemd sends these signals to all processes of a service, but ackproxy needs its plugins until all connections are closed.
    for ignored in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(ignored, signal.SIG_IGN)

    def end_with_host():  # ackproxy closes our standard input to stop us; it is also closed when ackproxy has died
        sys.stdin.buffer.read()
        os._exit(0)
    threading.Thread(target=end_with_host, daemon=True).start()

    server = grpc.server(futures.ThreadPoolExecutor(max_workers=8))
    server.add_generic_rpc_handlers([
        handler("ackproxy.policy.v1.PolicyService", {
            "Configure": grpc.unary_unary_rpc_method_handler(
                configure, pb.ConfigureRequest.FromString, pb.ConfigureResponse.SerializeToString),
            "Decide": grpc.stream_stream_rpc_method_handler(
                decide, pb.DecideRequest.FromString, pb.DecideResponse.SerializeToString),
        }),
        # These two bytes are a HealthCheckResponse with the status SERVING.
        handler("grpc.health.v1.Health", {"Check": grpc.unary_unary_rpc_method_handler(lambda request, context: b"\x08\x01")}),
    ])
    key, cert, der = certificate()
    host = os.environ["PLUGIN_CLIENT_CERT"].encode()
    path = os.path.join(os.environ["PLUGIN_UNIX_SOCKET_DIR"], "plugin")
    server.add_secure_port("unix:" + path, grpc.ssl_server_credentials([(key, cert)], host, require_client_auth=True))
    server.start()
    print(f"1|1|unix|{path}|grpc|{base64.b64encode(der).decode().rstrip('=')}", flush=True)
    server.wait_for_termination()


if __name__ == "__main__":
    main()
