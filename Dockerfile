# One image for every service: docker run IMAGE holdfast.<service> [options]

ARG BASE=python:3.15-slim
FROM $BASE AS builder
ENV PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_ROOT_USER_ACTION=ignore
# No pip in the environment itself: it is copied whole into the final image, which installs nothing.
RUN python3 -m venv --without-pip /opt/holdfast
WORKDIR /build
# The dependencies have a layer of their own, so that a change of the source does not fetch them again.
COPY pyproject.toml constraints.txt ./
RUN python3 -c "import tomllib; p = tomllib.load(open('pyproject.toml', 'rb'))['project']; print(*p['dependencies'], *(one for extra in ('host', 'web', 'snmp', 'apprise') for one in p['optional-dependencies'][extra]), sep='\n')" > requirements.txt \
    && pip --python /opt/holdfast/bin/python install \
        --constraint constraints.txt --requirement requirements.txt
COPY README.md CHANGELOG.md SECURITY.md LICENSE ./
COPY docs docs
COPY shared shared
COPY services services
RUN pip --python /opt/holdfast/bin/python install --no-deps .

FROM $BASE
# The fence agents and SNMP's programs are unpacked, not installed: their packages depend on Perl and
# on the libraries of all clouds. Debian 12 has the agents in one package, later releases in one each.
ARG FENCE_AGENTS="apc apc_snmp eaton_snmp idrac ilo3 ilo4 ilo5 imm ipmilan ipmilanplus pve redfish virsh vmware_rest"
RUN apt-get -qq update \
    && DEBIAN_FRONTEND=noninteractive apt-get -qq install --yes --no-install-recommends \
        e2fsprogs fuse3 libnbd-bin nano nbd-client rsync \
        ipmitool openssh-client python3-pexpect python3-pycurl python3-requests >/dev/null \
    && mkdir /tmp/unpacked && cd /tmp/unpacked \
    && apt-get -qq -o APT::Sandbox::User=root download \
        snmp $(apt-cache pkgnames libsnmp4) $(apt-cache pkgnames fence-agents) \
    && for package in *.deb; do dpkg-deb --extract "$package" . || exit; done \
    && cp -a --parents usr/share/fence usr/bin/snmpget usr/bin/snmpset usr/bin/snmpwalk \
        usr/lib/*/libnetsnmp.so.* $(printf 'usr/sbin/fence_%s ' $FENCE_AGENTS) / \
    && snmpget --version \
    && apt-get clean && rm -rf /tmp/unpacked /var/lib/apt/lists/*
# The public Python image carries no bytecode, and a read-only container could not keep any: without
# this each start would compile the standard library anew.
RUN python3 -m compileall -q -x '/(test|tests|idlelib|lib2to3|site-packages|dist-packages)/' \
        "$(python3 -c 'import sysconfig; print(sysconfig.get_path("stdlib"))')" \
    && groupadd --gid 10001 holdfast \
    && useradd --uid 10001 --gid holdfast --no-create-home --home-dir /var/lib/holdfast \
        --shell /usr/sbin/nologin holdfast \
    && install --directory --owner holdfast --group holdfast --mode 0750 \
        /var/lib/holdfast /run/holdfast
# A fresh volume takes the owner of the folder that it first covers. These are for compose.yaml, where
# one container prepares the volumes of all places and none runs as root.
RUN install --directory --owner holdfast --group holdfast --mode 0750 \
        /secrets /secrets/alpha /secrets/beta /secrets/witness /secrets/operator \
        /bus /bus/alpha /bus/beta /bus/witness
COPY --from=builder /opt/holdfast /opt/holdfast
RUN /opt/holdfast/bin/python -m holdfast.pod.host_programs
# Safe path: a file in the working folder, which services write to, never passes for a module.
ENV PATH=/opt/holdfast/bin:$PATH PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1 PYTHONSAFEPATH=1
USER 10001:10001
WORKDIR /var/lib/holdfast
ENTRYPOINT ["/opt/holdfast/bin/python", "-m"]
ARG VERSION=dev
ARG REVISION=unknown
LABEL org.opencontainers.image.title="Holdfast" \
      org.opencontainers.image.description="Keeps stateful services alive on a small group of virtualised hosts" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="$VERSION" \
      org.opencontainers.image.revision="$REVISION"
