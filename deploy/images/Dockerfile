# An image with one static Holdfast binary and no shell. deploy/images/ours.sh prepares the build
# context: the binary as `service` and an empty directory `data`.
FROM scratch
ARG SERVICE
ARG VERSION=unknown
ARG REVISION=unknown
LABEL org.opencontainers.image.title="holdfast ${SERVICE}" \
      org.opencontainers.image.description="Holdfast, a distributed key-value store that speaks etcd's v3 API: ${SERVICE}" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.licenses="Apache-2.0"
COPY service /service
# A new named volume mounted here inherits this directory's owner.
COPY --chown=65532:65532 data /data
WORKDIR /data
USER 65532:65532
ENTRYPOINT ["/service"]
