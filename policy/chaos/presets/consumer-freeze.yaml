# The consumer stands still, as in a long garbage collection. When it goes on, its locks have expired.
about: the consumer stands still until its locks have expired
process:
  - {name: frozen, do: freeze, after: delivery, nth: 2}
expect: {recovered: 30s}
