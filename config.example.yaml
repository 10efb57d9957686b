# The settings of ackproxy, with their defaults. Your own file needs only the settings that you change.
# This file is generated from the source: run "make docs" to update it.
# docs/reference/configuration.md also has the keys of sinks, plugins and the built-in policies.
#
# Check a file:  ackproxy validate -c FILE
# Environment variables override the file, and flags override both. The variable for listen.bootstrap is
# ACKPROXY_LISTEN_BOOTSTRAP. Durations have the units ms, s, m, h and d, sizes KiB, MiB and GiB.
# ${NAME} in an address, a path or a user name is replaced by that environment variable.

listen:
  # how clients reach the brokers. ports: each broker has its own port; sni: each has its own name, on one port with
  # TLS
  mode: ports
  # address for the clients' bootstrap.servers; the ports for the brokers use the same host
  bootstrap: 127.0.0.1:19092
  # host name or IP address that the proxy advertises to clients, without a port; if it is not set and bootstrap
  # names a single host, that host is used
  advertise: 127.0.0.1
  broker_ports:
    # broker N has the port base + N; brokers beyond port 65535 are left out; 0 takes free ports, which differ at
    # each start
    base: 19100
    # ports by broker id, for ids that are too large for base, as in {100001: 19101}
    nodes: {}
  tls:
    # PEM file with the certificate for clients, and its intermediates; setting it enables TLS
    cert: ""
    # PEM file with the private key of cert
    key: ""
    # PEM file with the CAs that sign client certificates
    client_ca: ""
    # client certificates: none does not request one, want verifies a certificate if the client presents one,
    # require also refuses clients without one
    client_auth: none
    # PEM file with lists of revoked certificates
    crl: ""
    # rules that turn the subject of a client certificate into a principal, written like Kafka's
    # ssl.principal.mapping.rules
    principal_rules: []
    # also accept connections without TLS on the same port, for a migration
    optional: false
  sni:
    # for mode sni: clients bootstrap from bootstrap.DOMAIN, and brokers are advertised as broker-ID.DOMAIN
    domain: ""
    # for mode sni: port that is advertised to clients, such as the load balancer's port; 0 means the port of
    # listen.bootstrap
    port: 0
  proxy_protocol:
    # networks of load balancers, as in 10.0.0.0/24; their connections must begin with a PROXY protocol header (v1
    # or v2), which is refused from other networks
    trusted_networks: []
  limits:
    # open connections of all clients; 0 means no limit
    max_connections: 0
    # open connections from one IP address; 0 means no limit
    max_connections_per_address: 0
    # open connections of one user, by mTLS or SASL; 0 means no limit
    max_connections_per_principal: 0
    # new connections per second, for all clients together; 0 means no limit
    new_connections_per_second: 0

upstream:
  # bootstrap servers of the Kafka cluster; one reachable broker is enough
  bootstrap: [localhost:9092]
  # addresses of brokers by node id; their ports are open from the start
  nodes: {}
  # address of all other brokers, as in kafka-{id}:9092; in mode ports, the port of a broker opens once a response
  # names the broker
  host_pattern: ""
  # timeout for connecting to a broker; a broker that sends no response for this long counts as unreachable
  dial_timeout: 5s
  tls:
    # connect to the brokers with TLS
    enabled: false
    # PEM file with the CAs that sign the brokers' certificates; the default is the system's
    ca: ""
    # PEM file with the certificate to show to brokers for all clients; with principals, only ackproxy's own
    # connections use it
    cert: ""
    # PEM file with the private key of cert
    key: ""
    # name to expect in the brokers' certificates, if it differs from the host
    server_name: ""
    # directory with a certificate for each principal, as in alice/tls.crt and alice/tls.key for User:alice; brokers
    # see the certificate of the client's principal
    principals: ""

kafka_client:
  # properties file of a Java or librdkafka client, with the TLS settings and credentials for ackproxy's own
  # connections; its brokers and trust store are also the defaults for upstream
  properties: ""
  # TLS for ackproxy's own connections, with the keys of a cluster's tls; overrides the properties file
  # tls: {ca: /etc/ackproxy/ca.crt}
  # SASL credentials for ackproxy's own connections, with the keys of a cluster's sasl; overrides the properties
  # file
  # sasl: {mechanism: SCRAM-SHA-512, username: ackproxy, password_file: /etc/ackproxy/password}

protocol:
  # largest request or response
  max_frame: 100MiB
  # maximum in-flight requests per connection; at the limit, the proxy waits for a response before it reads more
  max_in_flight: 1024
  # total memory for buffered requests and responses, and for acknowledgements that await a response. If not set, it
  # shrinks to fit a memory limit
  # max_buffered: 256MiB
  # total memory for delivered records that policies need, for example for dead letters. If not set, it shrinks to
  # fit a memory limit
  # keep_records: 64MiB
  # time limit for receiving a message once it has begun; large messages get this time for every 64KiB
  header_timeout: 10s
  # pass APIs that this version does not know, or hide them from clients
  unknown_apis: pass
  # for SaslHandshake v0. known: allow only mechanisms that the proxy can decode; relay: also forward other
  # mechanisms, without auditing these connections
  sasl_v0: known
  # claim of an OAuth token that names the user; the same as the brokers' sasl.oauthbearer.sub.claim.name
  oauth_principal_claim: sub
  txn_share_acknowledge:
    # API key of TxnShareAcknowledge (KIP-1289), which has no key of its own yet
    api_key: 80
    # when to treat api_key as TxnShareAcknowledge; auto: if a broker has share.version 3 or later (auto, always,
    # never)
    arm: auto

# policies that decide about acknowledgements, in this order
policies: []
# - name: mine                    # a plugin: docs/policies.md
#   plugin: {path: /opt/mine, sha256: …}
#   config: {}
# - name: more                    # an additional audit log
#   builtin: audit
#   config: {sinks: [{type: file, path: /var/log/ackproxy/more.jsonl}]}
# - name: addresses               # broker addresses that depend on the client: docs/reference/endpoints.md
#   builtin: endpoints
#   config: {rules: [{match: {client: [10.8.0.0/16]}, advertise: "{id}.zone-a.example.com"}]}
# - name: letters                 # rejected records go to a dead-letter topic: docs/dead-letters.md
#   builtin: dlq
#   config: {create: {partitions: 1}}

audit:
  # where the audit log goes; [] writes no log and only counts in metrics
  sinks:
    - type: stdout
  # - {type: file, path: /var/log/ackproxy/audit.jsonl}
  # - {type: kafka, topic: ackproxy.audit}
  # also log each delivery of records (share.acquire)
  acquisitions: true
  # false keeps the addresses of clients out of the audit logs and their journal
  client_addresses: true
  # delivery limit to assume for a group if neither the brokers nor delivery_limits give one; a higher delivery
  # count that is seen replaces it
  # delivery_limit: 5
  # share.delivery.count.limit by group, for when no dlq policy can read it from the brokers
  delivery_limits: {}
  # an additional sink, for use in an environment variable: a value as for --audit, or an entry of sinks on one line
  extra_sink: ""
  # which audit events go to standard output when there is a kafka sink, and sinks does not list stdout: unsent
  # replaces the default sink, and prints only the events that could not be sent at shutdown (all, unsent)
  stdout: all
  # format of audit events on standard output: envelope is safe in a search index that other applications share.
  # Files and topics always get the original
  format: original
  # format that applies unless audit.format is set anywhere. The charts and ackproxy inject set it to envelope
  # (original, envelope)
  default_format: original
  # name of this proxy in the audit log; the default is the name of the host or pod
  instance: ""
  journal:
    # size of the journal in state.dir: a quarter for write-ahead entries (intents), the rest for the backlogs of
    # the sinks
    max_bytes: 32MiB
    # write each acknowledgement to the journal before forwarding it, so that it is logged even after a crash; if
    # the write fails, best_effort forwards the acknowledgement and required withholds it (best_effort, required,
    # off)
    intents: best_effort
  digest:
    # longest time until an audit event is covered by a digest, for ackproxy audit verify; 0s writes no digests
    every: 1m
    # PEM file with an Ed25519 private key that signs the digests; it is read at the start
    key_file: ""

admin:
  # address of the web UI, /livez, /readyz, /metrics and /events; none disables them
  listen: 127.0.0.1:9464
  # who can read the web UI and /events: loopback means users of this machine, anywhere means everyone who reaches
  # the port. /livez, /readyz and /metrics are always open to everyone, and /debug/pprof/ and /chaos only to users
  # of this machine
  readable_from: loopback

state:
  # directory for known broker addresses, the audit journal and spooled dead letters; "" keeps the addresses in
  # memory, and disables the journal and the spool
  dir: ./ackproxy-state
  # whether the directory is deleted with the pod, like an emptyDir; ackproxy then reports data that remains there
  # at shutdown as lost
  ephemeral: false

drain:
  # how long a graceful shutdown waits for members to finish their records; set it a little longer than the lock
  # duration
  timeout: 35s
  # with several replicas: how long readiness fails before the drain begins, so that new clients go to the other
  # replicas
  delay: 0s
  # time from SIGTERM until ackproxy is killed; ackproxy uses this time to send its last audit events and spooled
  # dead letters. 0s means unknown
  grace_period: 0s

log:
  # least severe level to log (trace, debug, info, warn, error)
  level: info
  # format of log lines; auto means text on a terminal and JSON elsewhere (auto, text, json)
  format: auto

# rules file, whose rules change or delay acknowledgements, or limit deliveries; it adds a policy named rules,
# before dlq
rules: ""

# an additional policy, for use in an environment variable: an entry of policies on one line, or none. It is added
# to the end of policies. If policies already has the same builtin, that policy runs instead, and inherits the
# payload setting
extra_policy: ""
