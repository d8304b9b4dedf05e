# The three programs, the demo and the playground: see docs/setup/image.md.
ARG SUITE=bookworm
# Not the slim variant, which would drop the manual and the licences.
ARG BASE=docker.io/library/debian:${SUITE}
# The stage that has the packages: `compiled`, or `prebuilt` for those in target/debian.
ARG PACKAGES

FROM docker.io/library/rust:1.100.1-${SUITE} AS compiled
COPY . /source
RUN /source/scripts/package --output /packages && rm -rf /source/target

FROM scratch AS prebuilt
COPY target/debian/*.deb /packages/

# The default is here because Podman 4.3 ignores that of an ARG when it picks the stages to build.
FROM ${PACKAGES:-compiled} AS packages

FROM ${BASE}
# The demo needs ping and Python, and an EVPN gateway needs FRR. The witness's user has a fixed ID, so that a later
# image can read its volume.
RUN --mount=type=bind,from=packages,source=/packages,target=/packages \
    useradd --uid 7400 --user-group --home-dir /var/lib/sluice-witness --shell /usr/sbin/nologin sluice-witness && \
    apt-get update && \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends /packages/*.deb frr iputils-ping python3 && \
    apt-get clean && rm -rf /var/lib/apt/lists/* && \
    install -d -m 700 /var/lib/sluice && \
    install -d -m 700 -o sluice-witness -g sluice-witness /var/lib/sluice-witness /run/sluice-witness
COPY scripts/demo scripts/lib.sh /opt/sluice/scripts/
COPY scripts/lab /opt/sluice/scripts/lab
COPY packaging/image /usr/local/bin
ENV LANG=C.UTF-8
CMD ["gateway"]
