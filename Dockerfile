# The newest patch release of Go 1.27, for its security fixes. To pin it, use --build-arg GO_IMAGE=docker.io/library/golang:1.27@sha256:…
# This command prints the digest: docker buildx imagetools inspect docker.io/library/golang:1.27
ARG GO_IMAGE=docker.io/library/golang:1.27
FROM ${GO_IMAGE} AS build
ARG VERSION=0.17.0
ARG COMMIT=unknown
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
RUN CGO_ENABLED=0 go build -trimpath -buildvcs=false \
      -ldflags "-s -w -X main.version=${VERSION} -X main.commit=${COMMIT}" -o /out/ackproxy ./cmd/ackproxy \
 && mkdir -p /out/state

FROM scratch
ARG VERSION=0.17.0
ARG COMMIT=unknown
LABEL org.opencontainers.image.title="ackproxy" \
      org.opencontainers.image.description="A Kafka proxy for share groups that sees every acknowledgement" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${COMMIT}"
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /src/LICENSE /LICENSE
COPY --from=build --chown=1337:1337 /out/state /var/lib/ackproxy
COPY --from=build /out/ackproxy /ackproxy
# ackproxy writes only here, so the root file system can be read-only. The default state directory is in this directory
VOLUME /var/lib/ackproxy
WORKDIR /var/lib/ackproxy
USER 1337:1337
# docker run -p cannot reach 127.0.0.1 inside the container. These variables override the configuration file, and flags override them
ENV ACKPROXY_LISTEN_BOOTSTRAP=0.0.0.0:19092 \
    ACKPROXY_ADMIN_LISTEN=0.0.0.0:9464
# the bootstrap port and the admin port; broker n has the port 19100 + n
EXPOSE 19092 9464
ENTRYPOINT ["/ackproxy"]
CMD ["run"]
