# Requests and answers take longer. ackproxy never delays a request for more than half of the time that is
# left on its records' locks.
about: requests and responses take longer
rules:
  - name: slow-to-take
    match: {acknowledgements: some}
    when: {probability: 0.3, times: 50}
    do: {delay: 200ms, jitter: 300ms}
  - name: slow-to-answer
    when: {probability: 0.2, times: 50}
    phase: response
    do: {delay: 200ms, jitter: 500ms}
expect: {recovered: 30s}
