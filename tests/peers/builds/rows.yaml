# `Row` in table.py explains the fields. `seen` prints the names, modes, owners and texts of files.

# ---- The shapes of common templates
init_go:
  files: go.mod go.sum .env .git/HEAD src/.env bin/old
  ignore: ["**/.env", "**/.git", "**/bin", "**/Dockerfile*", "**/.dockerignore"]
  dockerfile: |
    ARG VERSION=1
    FROM --platform=$BUILDPLATFORM base:${VERSION} AS build
    WORKDIR /src
    RUN --mount=type=cache,target=/go/pkg/mod/ \
        --mount=type=bind,source=go.sum,target=go.sum \
        --mount=type=bind,source=go.mod,target=go.mod \
        seen go.mod go.sum > /go/pkg/mod/modules
    ARG TARGETARCH
    RUN --mount=type=cache,target=/go/pkg/mod/ \
        --mount=type=bind,target=. \
        (echo $TARGETARCH; cat /go/pkg/mod/modules; seen .) > /bin/server
    FROM base:1 AS final
    USER app
    COPY --from=build /bin/server /bin/
    EXPOSE 8080
    ENTRYPOINT [ "/bin/server" ]
init_node:
  files: package.json package-lock.json node_modules/old
  ignore: ["**/node_modules"]
  edit: echo edited > package-lock.json
  dockerfile: |
    FROM base:1
    ENV NODE_ENV production
    WORKDIR /usr/src/app
    RUN --mount=type=bind,source=package.json,target=package.json \
        --mount=type=bind,source=package-lock.json,target=package-lock.json \
        --mount=type=cache,target=/root/.npm \
        mkdir node_modules && seen *.json > node_modules/installed
    USER app
    COPY . .
    CMD node src/main
kubebuilder:
  files: go.mod cmd/main.go api/v1/types.go api/v1/types_test.go config/role.yaml
  ignore: ["**", "!**/*.go", "**/*_test.go", "!go.mod"]
  edit: echo edited > cmd/main.go
  dockerfile: |
    FROM base:1 AS builder
    WORKDIR /workspace
    COPY go.mod go.mod
    COPY . .
    RUN seen . > /manager
    FROM scratch
    WORKDIR /
    COPY --from=builder /manager .
    USER 65532:65532
    ENTRYPOINT ["/manager"]
uv_sync:
  files: uv.lock pyproject.toml .venv/old
  ignore: [.venv]
  edit: echo edited > uv.lock
  dockerfile: |
    FROM base:1
    COPY --from=tools.test/uv:1 /uv /bin/
    WORKDIR /app
    RUN --mount=type=cache,target=/root/.cache/uv \
        --mount=type=bind,source=uv.lock,target=uv.lock \
        --mount=type=bind,source=pyproject.toml,target=pyproject.toml \
        mkdir .venv && uv uv.lock pyproject.toml > .venv/installed
    ADD . /app
    ENV PATH="/app/.venv/bin:$PATH"
    ENTRYPOINT []

# ---- Mounts
mount_without_type:
  files: private src/debug.log
  ignore: [private, "**/*.log"]
  dockerfile: |
    FROM base:1
    WORKDIR /work
    RUN --mount=target=. seen . > /out
mount_after_another:
  dockerfile: |
    FROM base:1
    run --mount=target=/cache,type=cache \
    # a comment within the instruction
        --mount=src=src,dst=/in,ro seen /in > /out
mount_quoted:
  dockerfile: |
    FROM base:1
    ARG FOLDER=src
    RUN --mount=type=bind,source=${FOLDER},destination="/in",readonly seen /in > /out
mount_written:
  files: lock old
  dockerfile: |
    FROM base:1
    RUN --mount=type=bind,target=/in,rw cd /in && rm old && echo more >> lock && touch new && seen . > /out
    COPY . /after
mount_file_written:
  buildah_may_refuse: [2]
  dockerfile: |
    FROM base:1
    RUN --mount=type=bind,source=src/main,target=/in,rw echo more >> /in && seen /in > /out
    COPY src /after
mount_of_stage:
  dockerfile: |
    FROM scratch AS sources
    COPY src /src
    FROM base:1
    RUN --mount=from=sources,source=/src,target=/in --mount=from=tools.test/uv:1,source=/uv,target=/uv /uv /in > /out
mount_owners:
  prepare: chown -R 1234:1234 .
  dockerfile: |
    FROM base:1
    RUN --mount=type=bind,source=src,target=/in cp -a /in /mounted
    COPY src /copied
mount_cache_and_tmpfs:
  dockerfile: |
    FROM base:1
    COPY src /src
    USER app
    RUN --mount=type=cache,id=kept,target=/cache,uid=1000,gid=1001,mode=0700,sharing=locked \
        --mount=type=tmpfs,target=/var/tmp \
        touch /var/tmp/gone && cat /src/main >> /cache/all && seen /cache > /tmp/out
secret_file:
  flags: ["--secret=id=token,src=token", "--secret=id=netrc,env=TOKEN"]
  dockerfile: |
    FROM base:1
    COPY src /src
    RUN --mount=type=secret,id=token --mount=type=secret,id=absent \
        --mount=type=secret,id=netrc,target=/root/.netrc,uid=1000,mode=0440,required=true \
        seen /run/secrets/* /root/.netrc > /out
secret_twice:
  flags: ["--secret=id=token,src=token"]
  buildah_may_refuse: [3]
  dockerfile: |
    FROM base:1
    COPY src /src
    RUN --mount=type=secret,id=token,target=/a --mount=type=secret,id=token,target=/b,mode=0440 seen /a /b > /out
secret_env:
  flags: ["--secret=id=token,env=TOKEN"]
  docker_may_lack: a secret's env=
  dockerfile: |
    FROM base:1
    COPY src /src
    RUN --mount=type=secret,id=token,env=KEY echo "$KEY" > /out

# ---- .dockerignore
ignore_patterns:
  files: "a.md README.md docs/b.md tmp1 tmp12 x/cache/a x/y/cache/a rooted x/rooted out/a out/keep/b v1 vx padded dotted #note a+b"
  ignore: ["#note", "*.md", "!README*", "tmp?", "*/cache", /rooted, out/, "!out/keep", "v[^a-z]", "  padded ", ./x/../dotted, a+b, .]
  dockerfile: &copy_all |
    FROM scratch
    COPY . /all
ignore_from_windows:
  files: first second
  ignore: ["\ufefffirst\r", "second\r", "Dockerfile\r"]
  dockerfile: *copy_all
ignore_precedence:
  files: a b c
  ignore: [a]
  prepare: echo b > Dockerfile.dockerignore; echo c > .containerignore
  edit: rm Dockerfile.dockerignore
  dockerfile: *copy_all
ignore_edited:
  files: src/a src/b
  ignore: [src/a]
  edit: echo src/b > .dockerignore
  dockerfile: &mount_and_copy |
    FROM base:1
    RUN --mount=type=bind,source=src,target=/in seen /in > /out
    COPY src /copied

# ---- Edits that a cache can miss
edit_same_size:
  prepare: touch -d @1000000000.2 src/main
  edit: echo SRC/MAIN > src/main; touch -d @1000000000.1 src/main
  dockerfile: *mount_and_copy
edit_mode:
  edit: chmod +x src/main
  dockerfile: *mount_and_copy
edit_rename:
  edit: mv src/main src/other
  dockerfile: *mount_and_copy
edit_symlink:
  files: src/other
  prepare: ln -s main src/link
  edit: ln -sf other src/link
  dockerfile: *mount_and_copy

# ---- COPY and ADD
copy_symlinks:
  prepare: ln -s src/main file; ln -s src folder; ln -s /nowhere src/dangling; ln src/main src/hard; mkdir -m 700 src/empty
  dockerfile: |
    FROM base:1
    COPY . /all
    COPY file /followed
    COPY folder /entered
copy_chown:
  files: src/deep/file
  dockerfile: |
    FROM base:1
    COPY --chown=app:staff src /new/named
    COPY --chown=7 --chmod=750 src/ma* /var/
copy_mode_of_folder:
  buildah_warns: 2
  docker_may_lack: --chmod for new folders
  dockerfile: |
    FROM scratch
    COPY --chmod=750 src /new/folder
copy_owner_without_group:
  buildah_may_refuse: [2]
  dockerfile: |
    FROM base:1
    COPY --chown=app src /src
copy_symbolic_mode:
  buildah_may_refuse: [2, 3]
  docker_may_lack: symbolic modes
  dockerfile: |
    FROM scratch
    COPY --chmod=+x src/main /main
    COPY --chmod=u=rwX,go= src /src
copy_link:
  dockerfile: |
    FROM base:1 AS build
    COPY --link --chown=5:6 src /app/src
    FROM base:1
    COPY --link --from=build /app /app
    RUN seen /app > /out
copy_parents:
  files: packages/a/package.json packages/a/index.js packages/b/package.json
  docker_may_lack: COPY --parents
  dockerfile: |
    FROM scratch
    COPY --parents packages/*/package.json src/main /app/
    COPY --parents packages/./a/index.js /pivot/
copy_exclude:
  files: src/a.md src/deep/b.md src/deep/c.txt
  buildah_may_refuse: [2]
  docker_may_lack: COPY --exclude
  dockerfile: |
    FROM scratch
    COPY --exclude=*.md --exclude=**/*.txt src /app/
add_archives:
  files: plain.tar
  prepare: tar --owner=7 --group=8 --mtime=@0 -czf src.tgz src
  edit: echo edited > src/main; tar --owner=7 --group=8 --mtime=@0 -czf src.tgz src
  dockerfile: |
    FROM scratch
    ADD src.tgz plain.tar /added/
    COPY src.tgz /copied/

# ---- The language
heredoc_run:
  edit: sed -i s/first/second/ Dockerfile
  dockerfile: |
    FROM base:1
    RUN <<EOF
    echo first > /out
    EOF
    RUN cat <<'EOF' > /text
    RUN --mount=target=. $is only text
    EOF
heredoc_shebang:
  buildah_may_refuse: [3]
  dockerfile: |
    FROM base:1
    COPY src /src
    RUN <<EOF
    #!/bin/awk -f
    BEGIN { print "awk" > "/by-awk" }
    EOF
heredoc_copy:
  buildah_may_refuse: [3]
  edit: sed -i s/first/second/ Dockerfile
  dockerfile: |
    FROM base:1
    ARG WORD=first
    COPY <<EOF /expanded
    say ${WORD}
    EOF
    COPY --chmod=755 <<"EOF" /literal
    say ${WORD}
    EOF
stage_in_capitals:
  dockerfile: |
    FROM base:1 AS Builder
    COPY src /src
    FROM scratch
    COPY --from=builder /src /src
stage_as_target:
  flags: [--target=wanted]
  dockerfile: |
    FROM base:1 AS for-linux
    COPY src /src
    FROM absent.test/unused:1 AS for-windows
    FROM for-${TARGETOS} AS wanted
    COPY --from=0 /src/main /
    RUN rm -r /src /bin/awk && mkdir /src
    FROM base:1
    RUN false
arg_scopes:
  flags: ["--build-arg=GIVEN=a b,c=d", --build-arg=SHADOWED=arg]
  dockerfile: |
    ARG GLOBAL=global HIDDEN=hidden
    FROM base:1 AS parent
    ARG INHERITED=inherited
    FROM parent
    ARG GLOBAL GIVEN=default SHADOWED TARGETPLATFORM BUILDARCH
    ENV SHADOWED=env FALLBACK=${HIDDEN:-none} SET=${GLOBAL:+yes}
    COPY src /src
    RUN echo "$GLOBAL|$HIDDEN|$INHERITED|$GIVEN|$SHADOWED|$TARGETPLATFORM|$BUILDARCH|$TARGETOS" > /out
shell_and_settings:
  dockerfile: |
    FROM base:1
    SHELL ["/bin/env", "MINE=1", "sh", "-c"]
    COPY src /src
    RUN echo $MINE > /out
    HEALTHCHECK --interval=5s --timeout=2s --start-period=1s --retries=2 CMD test -f /out
    LABEL one="a b" two=""
    EXPOSE 53/udp 80
    VOLUME /var
    RUN touch /var/kept
    STOPSIGNAL SIGQUIT
    ENTRYPOINT ["serve"]
shell_of_entrypoint:
  dockerfile: |
    FROM base:1
    COPY src /src
    SHELL ["/bin/ash", "-ec"]
    ENTRYPOINT serve
expose_range:
  dockerfile: |
    FROM base:1
    COPY src /src
    EXPOSE 80-81
onbuild_and_short_name:
  dockerfile: |
    FROM eclipse-temurin:21 AS parent
    ONBUILD RUN seen inherited > /out
    FROM parent
    ONBUILD RUN false
workdir_after_user:
  buildah_warns: 3
  dockerfile: |
    FROM base:1
    USER app
    WORKDIR /home/app
    WORKDIR deep/er
    COPY src src
    RUN echo $HOME $(id -u) $(id -G | xargs -n1 | sort -u) $(umask) > /tmp/out
syntax_directive:
  docker_may_lack: the frontend's image
  dockerfile: |
    # syntax=docker/dockerfile:1
    # escape=`
    FROM base:1
    COPY src `
         /src
run_stderr:
  buildah_may_refuse: [4]
  dockerfile: |
    FROM base:1
    COPY src /src
    USER app
    RUN echo out > /dev/stdout && echo error > /dev/stderr
run_hostname:
  buildah_may_refuse: [3]  # the user's own, on the host's network
  dockerfile: |
    FROM base:1
    COPY src /src
    RUN grep -w "$(hostname)" /etc/hosts && grep -w localhost /etc/hosts
