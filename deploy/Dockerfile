# syntax=docker/dockerfile:1
# Container image with litecd and litectl. "npm run release" copies this file and the binaries to release/container:
#
#   docker build --tag litecd release/container
#   docker run --publish 127.0.0.1:2379:2379 --volume litecd:/var/lib/litecd litecd \
#     --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://localhost:2379
#
# "docker buildx build --platform linux/amd64,linux/arm64" builds a multi-platform image.
#
# Configure it like etcd, with flags after the image name or with ETCD_ variables. The image sets no variables, because setting
# both a flag and its variable is an error.

FROM debian:bookworm-slim
# amd64 or arm64, matching the folder names in release/container.
ARG TARGETARCH
# A new volume inherits the owner of its mount point. compose/compose.yml keeps the join token in /var/lib/litecd-token.
# kubeadm's static pod runs the command "etcd".
RUN useradd --uid 1000 --user-group --create-home litecd \
 && install --directory --owner=litecd --group=litecd --mode=0700 /var/lib/litecd /var/lib/litecd-token \
 && ln --symbolic litecd /usr/bin/litectl \
 && ln --symbolic litecd /usr/bin/etcd
COPY LICENSE $TARGETARCH/THIRD-PARTY-LICENSES.txt /usr/share/doc/litecd/
# A workflow artifact is a zip file, which does not keep the executable bit.
COPY --chmod=0755 $TARGETARCH/litecd /usr/bin/litecd
# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 1000:1000
VOLUME /var/lib/litecd
# Without --data-dir, the data directory is created here.
WORKDIR /var/lib/litecd
EXPOSE 2379 2380
# With TLS, set ETCDCTL_ENDPOINTS, ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY for the health check.
HEALTHCHECK --interval=10s --timeout=10s --start-period=60s --retries=3 CMD ["litectl", "endpoint", "health"]
ENTRYPOINT ["litecd"]
