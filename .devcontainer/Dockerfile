# The whole lab in one container, for machines that have Docker and no Linux of their own. README.md has the two commands.
FROM rust:1-slim-trixie AS build
RUN apt-get update && apt-get install --yes --no-install-recommends curl
WORKDIR /src
COPY . .
RUN cargo build --release --bin swarmlab

# Nodes see these programs, as they see any machine's.
FROM debian:trixie-slim
RUN apt-get update \
    && apt-get install --yes --no-install-recommends bash-completion iproute2 less procps \
    && rm -rf /var/lib/apt/lists/*
COPY --from=build /src/target/release/swarmlab /usr/local/bin/swarmlab
# a folder that can hold file systems of containers, which Docker's own cannot
ENV SWARMLAB_STATE_DIR=/run/swarmlab
CMD ["swarmlab", "learn", "chapter-1"]
