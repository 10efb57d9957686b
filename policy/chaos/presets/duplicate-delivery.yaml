# The connection ends before the broker gets an acknowledgement, so it delivers the records again. The
# consumer has already worked on them, and has to notice that.
about: records are redelivered after the consumer has worked on them
rules:
  - name: unheard
    match: {acknowledgements: some}
    when: {every: 5, times: 5}
    do: {disconnect: true}
expect: {recovered: 30s, duplicates: 0}
