"""A Compose project: a web service with a published port, and PostgreSQL in a named volume.

There is no registry. The image is made of this machine's packages of PostgreSQL and busybox.
"""

import contextlib
import hashlib
import io
import json
import re
import tarfile
from pathlib import Path

from tests.support.debian import POSTGRESQL
from tests.system.apps.applications.base import (
    ADDRESS,
    ANSWERS_WITHIN,
    Application,
    expect,
    output,
    payload,
    rows,
)

IMAGE = "/root/shop.tar"
_BIN, _LIB = f"/usr/lib/postgresql/{POSTGRESQL}/bin", f"/usr/lib/postgresql/{POSTGRESQL}/lib"
_PROGRAMS = ["/bin/busybox", "/bin/sh", f"{_BIN}/postgres", f"{_BIN}/initdb", f"{_BIN}/psql"]
_DATA = [f"{_LIB}/dict_snowball.so", f"{_LIB}/plpgsql.so", f"/usr/share/postgresql/{POSTGRESQL}"]
_UID = 999
_FILES = {
    "etc/passwd": f"postgres:x:{_UID}:{_UID}::/data:/bin/sh\n",
    "run-db": """#!/bin/sh -e
if [ ! -e /data/PG_VERSION ]; then
    initdb -D /data --data-checksums
    echo 'host all all samenet trust' >>/data/pg_hba.conf
    echo 'create table writes (n int primary key, content text)' | postgres --single -D /data
fi
exec postgres -D /data -h '*' -k '' -c jit=off
""",
    "www/cgi-bin/orders": f"""#!/bin/sh
read -r number content
query="insert into writes values ($number, '$content')"
[ "$REQUEST_METHOD" = POST ] || query='select n, content from writes'
if said=$({_BIN}/psql -XAt -F ' ' -h db -U postgres -c "$query"); then
    printf 'Content-Type: text/plain\\r\\n\\r\\n%s' "$said"
else
    printf 'Status: 503 no database\\r\\n\\r\\n'
fi
""",
}


class Compose(Application):
    title = "Compose project"
    packages = ("docker.io", "docker-compose")
    units = ()
    user = None
    folders = ("/var/lib/docker/volumes/shop_db/_data",)
    configure = f"""
docker load --input {IMAGE}
install -d /srv/shop
cat >/srv/shop/compose.yaml <<END
services:
  db:
    image: shop:1
    command: /run-db
    restart: unless-stopped
    stop_signal: SIGINT
    volumes: ["db:/data"]
  web:
    image: shop:1
    command: busybox httpd -f -p 8080 -h /www
    init: true
    restart: unless-stopped
    depends_on: [db]
    ports: ["8080:8080"]
volumes:
  db:
END
"""
    populate = "cd /srv/shop && docker-compose up --detach"
    standby = "cd /srv/shop && docker-compose up --no-start"
    command = f"holdfast protect shop --move-data --address {ADDRESS}"
    promise = "the web service's answer, after a commit in its database"
    pause = 0.3

    @contextlib.contextmanager
    def surroundings(self, site):
        image = _image()
        for host in (site.alpha, site.beta):
            (host.files / IMAGE.lstrip("/")).write_bytes(image)
        yield

    def start_by_hand(self):
        running = "docker ps --quiet --filter status=running | wc -l"
        return f"cd /srv/shop && docker-compose start && [ $({running}) = 2 ]"

    def write(self, address, number):
        post = [*_client(address), "--data-binary", f"{number} {payload(number)}\n"]
        expect(output(post, ANSWERS_WITHIN).decode(), "INSERT 0 1")

    def read(self, address, owner, promised):
        return rows(output(_client(address)))


def _client(address: str) -> list[str]:
    return ["curl", "-fsS", "--noproxy", "*", f"http://{address}:8080/cgi-bin/orders"]


def _image() -> bytes:
    """In the format of `docker save`, so that it has one id on both hosts, as a pulled one has."""
    libraries = re.findall(r"\s(/\S+) \(", output(["ldd", *_PROGRAMS]).decode())
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w", dereference=True) as tar:
        paths = {*map(Path, [*_PROGRAMS, *_DATA, *libraries, "/usr/share/zoneinfo/UTC"])}
        for parent in sorted({parent for path in paths for parent in path.parents[:-1]}):
            tar.add(parent, recursive=False)
        for path in sorted(paths):
            tar.add(path)
        for name in ("etc", "www", "www/cgi-bin", "data"):
            folder = tarfile.TarInfo(name)
            folder.type, folder.mode, folder.uid, folder.gid = tarfile.DIRTYPE, 0o700, _UID, _UID
            tar.addfile(folder)
        for name, text in _FILES.items():
            _add(tar, name, text.encode())
    config = {
        "architecture": output(["dpkg", "--print-architecture"]).decode().strip(),
        "os": "linux",
        "config": {"User": "postgres", "Env": [f"PATH={_BIN}:/bin"]},
        "rootfs": {
            "type": "layers",
            "diff_ids": [f"sha256:{hashlib.sha256(layer.getvalue()).hexdigest()}"],
        },
    }
    manifest = [{"Config": "config.json", "RepoTags": ["shop:1"], "Layers": ["layer.tar"]}]
    image = io.BytesIO()
    with tarfile.open(fileobj=image, mode="w") as tar:
        _add(tar, "layer.tar", layer.getvalue())
        _add(tar, "config.json", json.dumps(config).encode())
        _add(tar, "manifest.json", json.dumps(manifest).encode())
    return image.getvalue()


def _add(tar: tarfile.TarFile, name: str, content: bytes) -> None:
    file = tarfile.TarInfo(name)
    file.size, file.mode = len(content), 0o755
    tar.addfile(file, io.BytesIO(content))
