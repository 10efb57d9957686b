# The consumer is killed and started again. It may work on a record twice. A consumer that acknowledges a
# record before its work is done loses it.
about: the consumer is killed after a delivery and after an acknowledgement
process:
  - {name: killed-after-acknowledgement, do: kill, after: acknowledgement}
  - {name: killed-after-delivery, do: kill, after: delivery, nth: 2}
  - {name: killed-again, do: kill, after: acknowledgement, nth: 2}
expect: {recovered: 30s}
