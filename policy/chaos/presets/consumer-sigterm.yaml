# The consumer is asked to stop, as in a deployment, and is started again. It may finish its batch or
# release the rest. It must not accept what it has not worked on.
about: the consumer gets SIGTERM in the middle of a batch
process:
  - {name: terminated, do: terminate, after: delivery, nth: 2, grace: 30s}
  - {name: terminated-at-work, do: terminate, after: work, times: 2, grace: 30s}
expect: {recovered: 30s}
