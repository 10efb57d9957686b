# The consumer is killed and started again. It may work on a record twice. A consumer that acknowledges a
# record before its work is done loses it. So does one that stores the id of a record before the work.
about: the consumer is killed after a delivery, after an acknowledgement and during its work
process:
  - {name: killed-after-acknowledgement, do: kill, after: acknowledgement}
  - {name: killed-after-delivery, do: kill, after: delivery, nth: 2}
  - {name: killed-again, do: kill, after: acknowledgement, nth: 2}
  - {name: killed-at-work, do: kill, after: work, times: 6}
expect: {recovered: 30s}
