# The settings of ackproxy, with their defaults. Your own file needs only the settings that you change.
# docs/reference/configuration.md also has all keys of sinks and of the built-in policies.
#
# Check a file:  ackproxy validate -c FILE
# Environment variables override the file, and flags override both. The variable for listen.bootstrap is
# ACKPROXY_LISTEN_BOOTSTRAP. Durations have the units ms, s, m, h and d, sizes KiB, MiB and GiB.
# ${NAME} in an address, a path or a user name is replaced by that environment variable.

listen:
  mode: ports                     # ports: each broker has its own port; sni: its own name, on one port with TLS
  bootstrap: 127.0.0.1:19092      # clients connect here first; the ports for the brokers use the same host
  advertise: 127.0.0.1            # host name or IP address under which clients reach the proxy; unset, it follows bootstrap
  broker_ports:
    base: 19100                   # broker N has the port base + N, the same on every replica
    nodes: {}                     # ports by broker id, for ids that are too large for base: {100001: 19101}
  tls:                            # files are read again when they change
    cert: ""                      # PEM file: certificate for the host in advertise, with intermediates; turns on TLS
    key: ""                       # PEM file: private key of cert
    client_ca: ""                 # PEM file: CAs that sign client certificates
    client_auth: none             # client certificates: none, want (check those that clients show) or require
    crl: ""                       # PEM file: revoked certificates
    principal_rules: []           # from certificate to principal, like Kafka's ssl.principal.mapping.rules; URI uses a SPIFFE id
    optional: false               # true: also accept connections without TLS on the same port, for a migration
  sni:                            # for mode sni, instead of advertise and broker_ports
    domain: ""                    # clients start at bootstrap.DOMAIN, and are told broker-ID.DOMAIN
    port: 0                       # port that clients are told, such as 443 of a load balancer; 0: that of bootstrap
  proxy_protocol:
    trusted_networks: []          # load balancers, [10.0.0.0/24]; they must send a PROXY header, and no others may
  limits:                         # for this process; 0: no limit
    max_connections: 0            # open connections of all clients
    max_connections_per_address: 0   # from one IP address
    max_connections_per_principal: 0 # of one user, by certificate or accepted login
    new_connections_per_second: 0    # of all clients

upstream:
  bootstrap: [localhost:9092]     # Kafka brokers to connect to first; one that answers is enough
  nodes: {}                       # addresses of brokers by id, {1: kafka-1:9092}; their ports are open from the start
  host_pattern: ""                # address of all other brokers, kafka-{id}:9092; a port opens once an answer names its broker
  dial_timeout: 5s                # how long a connection to a broker may take
  tls:                            # files are read again when they change
    enabled: false                # true: connect to the brokers with TLS; their certificates are always verified
    ca: ""                        # PEM file: CAs that sign the brokers' certificates; default: the system's
    cert: ""                      # PEM file: certificate to show to brokers for all clients; see also principals
    key: ""                       # PEM file: private key of cert
    server_name: ""               # name in the brokers' certificates, if it differs from the host
    principals: ""                # directory with a certificate for each principal: alice/tls.crt and alice/tls.key for User:alice

protocol:
  max_frame: 100MiB               # largest request or response; brokers have the same default
  max_in_flight: 1024             # unanswered requests for each connection; the proxy reads no more until one is answered
  # max_buffered: 256MiB          # memory for buffered messages and unanswered acknowledgements; if not set, it shrinks to fit a memory limit
  # keep_records: 64MiB           # memory for delivered records, if a policy needs them; if not set, it shrinks to fit a memory limit
  header_timeout: 10s             # time limit for receiving a message once it has begun; large messages get it for every 64KiB
  unknown_apis: pass              # APIs that this version does not know: pass them, or hide them from clients
  sasl_v0: known                  # SaslHandshake v0: known allows only mechanisms that the proxy can follow; relay passes all, without an audit
  oauth_principal_claim: sub      # claim of an OAuth token that names the user, as the brokers' sasl.oauthbearer.sub.claim.name
  txn_share_acknowledge:
    api_key: 80                   # API key of TxnShareAcknowledge (KIP-1289), which has no key of its own yet
    arm: auto                     # auto: use the key if a broker has share.version 3 or later; always and never are for tests

extra_policy: ""                  # one more policy, for ACKPROXY_EXTRA_POLICY: an entry of policies on one line
policies: []                      # policies that decide about acknowledgements, in this order
# - name: mine                    # a plugin; the audit log and metrics use this name
#   plugin:
#     stock: ""                   # audit, dlq or endpoints: run that built-in policy in its own process, without path and sha256
#     path: /opt/mine             # absolute path; only root or this user may write to the file
#     sha256: …                   # the output of sha256sum /opt/mine
#     args: []
#     files: []                   # other files with code, such as a script: {path: …, sha256: …}
#     env: []                     # environment variables to pass to the plugin; it gets no others
#     socket_dir: ""              # absolute path for sockets; default: the directory for temporary files, or else the working directory
#   on_failure: forward           # if the plugin fails: forward, respond (with an error) or close (the connection)
#   timeout: 50ms                 # how long a decision may take; default: what the plugin declares
#   config: {}                    # settings of the plugin
# - name: more                    # an additional audit log
#   builtin: audit
#   config: {sinks: [{type: file, path: /var/log/ackproxy/more.jsonl}]}
# - name: addresses               # broker addresses that depend on the client: docs/reference/endpoints.md
#   builtin: endpoints
#   config: {rules: [{match: {client: [10.8.0.0/16]}, advertise: "{id}.zone-a.example.com"}]}
# - name: letters                 # rejected records go to a dead-letter topic: docs/dead-letters.md
#   builtin: dlq
#   on_failure: respond           # the default for dlq: if the policy fails, no Reject reaches the broker
#   config: {create: {partitions: 1}}

audit:
  sinks:                          # where the audit log goes; [] writes no log and only counts in metrics
    - type: stdout                # or type: file, with path: /var/log/ackproxy/audit.jsonl
  # - {type: kafka, topic: ackproxy.audit}   # one log for many proxies: docs/fleet.md
  extra_sink: ""                  # one more sink, for ACKPROXY_AUDIT_EXTRA_SINK: kafka:TOPIC, or an entry of sinks on one line
  acquisitions: true              # also log each delivery of records (share.acquire)
  delivery_limit: 5               # assumed for a group if neither the brokers nor delivery_limits give its limit
  delivery_limits: {}             # by group, as in {billing: 8}; the built-in dlq reads the limits from the brokers instead
  instance: ""                    # name of this proxy in the log; "" is the name of the host or pod
  journal:                        # in state.dir: docs/reference/audit-storage.md
    max_bytes: 32MiB              # a quarter for intents, the rest for lines that wait for a sink
    intents: best_effort          # journal each acknowledgement first; required withholds it if that fails; off
  digest:                         # for ackproxy audit verify
    every: 1m                     # longest time until a line is covered; 0s writes no digests
    key_file: ""                  # Ed25519 private key that signs them

admin:
  listen: 127.0.0.1:9464          # live page, /livez, /readyz, /metrics and /events; none turns them off
  readable_from: loopback         # who can read the live page and /events: loopback (this machine) or anywhere

state:
  dir: ./ackproxy-state           # known broker addresses, the audit journal, and dead letters that wait; "" keeps the addresses in memory only
  ephemeral: false                # true if the directory is deleted with the pod: what remains there at a stop is reported as lost

drain:
  timeout: 35s                    # after SIGTERM, how long members may take to finish their records; locks last 30s by default
  delay: 0s                       # with several replicas: how long readiness fails before the drain begins
  grace_period: 0s                # time from SIGTERM to the kill, which ackproxy uses for its last audit lines and dead letters; 0s: not known

log:
  level: info                     # trace, debug, info, warn or error
  format: auto                    # text, json, or auto: text on a terminal and JSON elsewhere
