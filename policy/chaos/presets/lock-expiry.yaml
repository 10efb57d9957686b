# The consumer is too slow, and the locks of its records expire. The broker refuses the acknowledgements, and
# delivers the records again.
about: acknowledgements come too late, and the records are redelivered
rules:
  - name: too-late
    match: {acknowledgements: some}
    when: {every: 3, times: 10}
    phase: request                      # the broker never sees them, and delivers the records again after their locks expire
    do: {error: INVALID_RECORD_STATE}
expect: {recovered: 30s}
