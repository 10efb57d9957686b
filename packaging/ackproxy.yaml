# /usr/share/doc/ackproxy/config.example.yaml has every setting.
upstream:
  bootstrap: [localhost:9092]
audit:
  sinks:
    - type: file
      path: /var/log/ackproxy/audit.jsonl
      rotate:          # each day and at 100 MiB; old files are compressed
        max_age: 30d   # older files are deleted; 0s keeps them for ever
        # max_total: 10GiB   # also limits the size: at 200 records a second, 30 days take about 40 GB
rules: /etc/ackproxy/rules.yaml   # "ackproxy pause" edits this file
state:
  dir: /var/lib/ackproxy
