# /usr/share/doc/ackproxy/config.example.yaml has every setting.
upstream:
  bootstrap: [localhost:9092]
audit:
  sinks: [{type: file, path: /var/log/ackproxy/audit.jsonl}]
state:
  dir: /var/lib/ackproxy
