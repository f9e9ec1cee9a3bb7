# Build a static binary for Linux first, and use the repository as the context:
#
#   GOOS=linux make build && docker build -f manifests/kubernetes/Dockerfile -t IMAGE .
FROM scratch
COPY --chmod=755 bin/wiberctl /wiberctl
USER 65532:65532
ENTRYPOINT ["/wiberctl"]
