# ackproxy chaos test examples/damaged-segment.yaml --strict -- go run ./examples/consumer-go
about: polls fail as if a log segment were damaged
rules:
  - name: damaged-segment
    match: {api: ShareFetch, partitions: 0}
    when: {first: 3}
    do: {fetch_error: CORRUPT_MESSAGE}
