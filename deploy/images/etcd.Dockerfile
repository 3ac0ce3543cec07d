# The image that takes the place of etcd's, as under kubeadm. `make images` builds it from the files of etcd-root.sh.
FROM scratch
COPY root /
ENV PATH=/usr/local/bin
# Only root can read kubeadm's keys and data directory.
USER 0:0
# As in etcd's image. Without --data-dir, the data is in NAME.etcd below it.
WORKDIR /var/lib/etcd
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]
ARG VERSION=unknown
ARG REVISION=unknown
LABEL org.opencontainers.image.title="holdfast etcd" \
      org.opencontainers.image.description="Holdfast as the command etcd, with etcd's own etcdctl and etcdutl" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}" \
      org.opencontainers.image.licenses="Apache-2.0"
