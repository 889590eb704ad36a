# The image of rkvd: only the daemon, the command line, the libraries that they need and the public CAs, without a shell.
# hack/lib/image.sh collects the files and builds it.
FROM scratch
COPY root/ /
# A new volume takes over the owner of this folder.
COPY --chown=10001:10001 owned/ /

# A numeric id, so that Kubernetes (runAsNonRoot) can check that it is not root.
USER 10001:10001

ENV RKV_DATA_DIR=/data \
    RKV_RAFT_ADDR=0.0.0.0:10001 \
    RKV_SERVER_ADDR=0.0.0.0:10002
VOLUME /data
EXPOSE 10001 10002

# Checks readiness, which proxies and `depends_on` need. Docker does not restart unhealthy
# containers. For an orchestrator that does, use `rkvd health --live`: a restart does not help if
# there is no leader.
HEALTHCHECK --interval=5s --timeout=3s --start-period=30s CMD ["/usr/bin/rkvd", "health"]

ENTRYPOINT ["/usr/bin/rkvd"]
