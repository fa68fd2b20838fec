# Balsa in a container, for macOS, Windows and CI. docs/guides/installation.md says how to run it.
FROM debian:13-slim AS build
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates gcc libc6-dev python3-dev python3-venv
COPY . /source
RUN python3 -m venv /opt/balsa && PIP_CONSTRAINT=/source/requirements.lock PIP_BUILD_CONSTRAINT=/source/requirements.lock \
    /opt/balsa/bin/pip install --no-cache-dir /source

FROM debian:13-slim
ARG MORE_PACKAGES=""
RUN apt-get update && apt-get install --yes --no-install-recommends ca-certificates curl kubectl python3 socat tini \
    $MORE_PACKAGES && rm -rf /var/lib/apt/lists/*
COPY --from=build /opt/balsa /opt/balsa
COPY container/ /usr/local/bin/
RUN ln -s /opt/balsa/bin/balsa /usr/local/bin/
ENV LANG=C.UTF-8 XDG_DATA_HOME=/var/lib BALSA_HOME=/var/lib/balsa/cluster KUBECONFIG=/var/lib/balsa/cluster/kubeconfig \
    FORWARD_PORTS="6443 8080"
# The layers of pods are overlays, which cannot lie on the overlay of this container.
VOLUME /var/lib/balsa
WORKDIR /project
EXPOSE 6443 8080
ENTRYPOINT ["tini", "--", "run-cluster"]
