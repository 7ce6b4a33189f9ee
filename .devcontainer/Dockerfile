# The whole lab in one container, for hosts that have Docker but don't run Linux. README.md has the two commands.
FROM rust:1-slim-trixie AS build
RUN apt-get update && apt-get install --yes --no-install-recommends curl
WORKDIR /src
COPY . .
RUN cargo build --release --bin swarmlab

# Nodes can run the host's programs, so these are available on every node.
FROM debian:trixie-slim
RUN apt-get update \
    && apt-get install --yes --no-install-recommends bash-completion iproute2 less procps \
    && rm -rf /var/lib/apt/lists/*
COPY --from=build /src/target/release/swarmlab /usr/local/bin/swarmlab
# The state directory holds container file systems, so it can't be on Docker's own overlay file system.
ENV SWARMLAB_STATE_DIR=/run/swarmlab
CMD ["swarmlab", "learn", "chapter-1"]
