# The broker applies acknowledgements, but the consumer gets an error or no response. The records do not come
# again. A consumer that waits for them, or undoes its work, loses them.
about: the broker applies acknowledgements, but the consumer gets an error or no response
rules:
  - name: told-otherwise
    match: {acknowledgements: some}
    when: {every: 3, times: 10}
    phase: response
    do: {error: INVALID_RECORD_STATE}
  - name: no-answer
    match: {acknowledgements: some}
    when: {every: 7, times: 3}
    phase: response
    do: {disconnect: true}
expect: {recovered: 30s}
