# For a consumer that writes its results to a topic. If it accepts a record without waiting for the result
# of that write, it loses the record.
about: writes to other topics are refused, or applied and reported as failed
rules:
  - name: failed                        # producers do not retry this error
    match: {api: Produce}
    when: {once: true}
    do: {error: UNKNOWN_SERVER_ERROR}
  - name: refused
    match: {api: Produce}
    when: {every: 5, times: 2}
    do: {error: NOT_ENOUGH_REPLICAS}
  - name: applied
    match: {api: Produce}
    when: {every: 7, times: 2}
    phase: response
    do: {error: NOT_ENOUGH_REPLICAS_AFTER_APPEND}
expect: {recovered: 30s}
