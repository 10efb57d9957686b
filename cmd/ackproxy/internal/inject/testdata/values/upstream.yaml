runAsUser: 1000680000
settings: {upstream.bootstrap: "other:9092", listen.tls.cert: /secrets/kafka/tls.crt}
stateSize: 1Mi
