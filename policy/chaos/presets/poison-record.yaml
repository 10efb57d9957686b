# One value is not valid JSON, Avro, Protobuf or UTF-8. The consumer may reject, release or accept that
# record. It must go on, and work on all others.
about: one record cannot be parsed
traffic: {poison: 1}
expect: {recovered: 30s}
