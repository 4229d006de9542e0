# syntax=docker/dockerfile:1
# litecd and litectl in an image. "npm run release" puts this file and the programs into release/container:
#
#   docker build --tag litecd release/container
#   docker run --publish 127.0.0.1:2379:2379 --volume litecd:/var/lib/litecd litecd \
#     --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://localhost:2379
#
# "docker buildx build --platform linux/amd64,linux/arm64" makes it for both.
#
# It is told what etcd is told, by flags behind the image's name or by ETCD_ variables. The image sets none of them, since a
# flag and its variable must not both be set.

FROM debian:bookworm-slim
# amd64 or arm64, as the folders are called.
ARG TARGETARCH
RUN useradd --uid 1000 --user-group --create-home litecd \
 && install --directory --owner=litecd --group=litecd --mode=0700 /var/lib/litecd \
 && ln --symbolic litecd /usr/bin/litectl
COPY LICENSE $TARGETARCH/THIRD-PARTY-LICENSES.txt /usr/share/doc/litecd/
# A workflow artifact is a zip file, which does not keep the executable bit.
COPY --chmod=0755 $TARGETARCH/litecd /usr/bin/litecd
USER litecd
VOLUME /var/lib/litecd
# Without --data-dir, the data is in a directory here.
WORKDIR /var/lib/litecd
EXPOSE 2379 2380
# With TLS, litectl has to be told by ETCDCTL_ENDPOINTS, ETCDCTL_CACERT, ETCDCTL_CERT and ETCDCTL_KEY.
HEALTHCHECK --interval=10s --timeout=10s --start-period=60s --retries=3 CMD ["litectl", "endpoint", "health"]
ENTRYPOINT ["litecd"]
