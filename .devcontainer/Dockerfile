# A development container that has swarmlab built from this checkout. Releases have a smaller image; see packaging/image.
FROM rust:1.100-slim-trixie
# Nodes can run these programs too.
RUN apt-get update \
    && apt-get install --yes --no-install-recommends bash-completion curl git iproute2 less nano procps \
    && rm -rf /var/lib/apt/lists/*
RUN --mount=type=bind,target=/src cargo install --locked --path /src --target-dir /tmp/build --root /usr/local \
    && rm -rf /tmp/build
COPY packaging/image/entrypoint /usr/local/sbin/swarmlab-entrypoint
# Editors keep their own sockets in XDG_RUNTIME_DIR, so the labs get a directory on the volume instead.
RUN mkdir -p /root/.local/state
ENV SWARMLAB_STATE_DIR=/root/.local/state/labs
VOLUME /root/.local/state
ENTRYPOINT ["swarmlab-entrypoint"]
CMD ["swarmlab", "learn", "chapter-1"]
