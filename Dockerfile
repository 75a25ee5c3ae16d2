# The container image of the operator and the CSI driver, built from source:
#   docker build -t nacre .
# `cargo xtask image` chooses its files, so both ways of building give the same contents.

# The same release of Debian as the packages in the image.
FROM docker.io/library/rust:1.100-bookworm AS build
RUN apt-get update && apt-get install -y --no-install-recommends jq
WORKDIR /source
COPY . .
ENV CARGO_TARGET_DIR=/target
RUN ./x build
RUN NACRE_BIN=/target/release/nacre cargo xtask image /image.tar
WORKDIR /image
RUN tar -xf /image.tar && mkdir system program \
    && tar -xpf "$(jq -r '.[0].Layers[0]' manifest.json)" -C system \
    && tar -xpf "$(jq -r '.[0].Layers[1]' manifest.json)" -C program

FROM scratch
COPY --from=build /image/system/ /
COPY --from=build /image/program/ /
ENV PATH=/usr/sbin:/usr/bin:/sbin:/bin
ENTRYPOINT ["nacre"]
