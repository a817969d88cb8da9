# The image of cross/image, for people with Docker: docker build --file cross/Dockerfile --tag warren .
# It builds for the machine that it runs on, with the compiler's own musl.
FROM rust:1-alpine AS build
RUN apk add --no-cache musl-dev npm python3
WORKDIR /warren
COPY . .
RUN browser/build \
    && LIBSQLITE3_FLAGS="$(grep ^- cross/sqlite-flags)" cargo build --locked --release --bin warren \
    && mkdir -p /root-fs/usr/bin /root-fs/var/lib/warren \
    && cp target/release/warren /root-fs/usr/bin/ \
    && install -D -m 644 browser/peer.html /root-fs/usr/share/warren/peer.html \
    && chown 65532:65532 /root-fs/var/lib/warren \
    && chmod 700 /root-fs/var/lib/warren

FROM scratch
COPY --from=build /root-fs /
USER 65532:65532
ENV PATH=/usr/bin XDG_STATE_HOME=/var/lib RUNTIME_DIRECTORY=/var/lib/warren
VOLUME /var/lib/warren
EXPOSE 4001/tcp 4001/udp
STOPSIGNAL SIGTERM
HEALTHCHECK --interval=60s --timeout=10s --start-period=10s CMD ["/usr/bin/warren", "ctl", "status"]
ENTRYPOINT ["/usr/bin/warren"]
CMD ["run", "--no-stdin"]
