# The DSDB image: docker build -t localhost/dsdb:VERSION .
# See docs/guides/containers.md. The base must be Debian 12 or a derivative with Python 3.11 or later.
ARG BASE_IMAGE=debian:bookworm-slim

FROM ${BASE_IMAGE} AS runtime
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends \
        ca-certificates libstdc++6 python3 tini \
    && apt-get clean \
    && rm -rf /var/lib/apt/lists/* \
    && groupadd --gid 10001 dsdb \
    && useradd --uid 10001 --gid dsdb --no-log-init --home-dir /var/lib/dsdb --shell /usr/sbin/nologin dsdb \
    && install -d -o dsdb -g root -m 0770 /var/lib/dsdb /backup

FROM runtime AS libraries
RUN apt-get update \
    && DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-install-recommends g++ python3-dev python3-pip
COPY pyproject.toml constraints.txt packaging/notices.py packaging/container/install-libraries.sh /source/
RUN cd /source && sh install-libraries.sh /opt/dsdb

# A change to the source code rebuilds only this stage and the last layers of the image.
FROM libraries AS program
COPY . /source/
RUN REQUIRE_COMPILED_MODULES=1 python3 -m pip --python /opt/dsdb/bin/python install \
        --no-cache-dir --no-compile --no-deps --no-warn-script-location --root /program /source \
    && python3 -m compileall -q --invalidation-mode unchecked-hash -s /program -p / /program \
    && install /source/packaging/container/entrypoint.sh /program/opt/dsdb/bin/dsdb-entrypoint \
    && install /source/packaging/container/healthcheck.py /program/opt/dsdb/bin/dsdb-healthcheck

FROM runtime
COPY --from=libraries /opt/dsdb /opt/dsdb
COPY --from=program /program/opt/dsdb /opt/dsdb
# The defaults use the prefix with the lower precedence, so that you can override them with either prefix.
ENV PATH=/opt/dsdb/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    DSDB_STATE_DIR=/var/lib/dsdb \
    INFLUXDB_HTTP_AUTH_ENABLED=true \
    INFLUXDB_ADMIN_USER=admin
# If /tmp is read-only, commands such as `dsdb restore` store temporary files in the working directory.
WORKDIR /var/lib/dsdb
USER 10001:10001
VOLUME /var/lib/dsdb
EXPOSE 8086 8088 9071
HEALTHCHECK --interval=10s --timeout=10s --start-period=5m CMD ["dsdb-healthcheck"]
ENTRYPOINT ["tini", "--", "dsdb-entrypoint"]
CMD ["dsdbd"]
