"""Redis with a password, and an append-only file that is synced before each answer."""

from tests.system.apps.applications.base import (
    ADDRESS,
    PASSWORD,
    Application,
    NoAnswer,
    expect,
    output,
    payload,
    rows,
)


class Redis(Application):
    title = "Redis"
    packages = ("redis-server",)
    units = ("redis-server",)
    user = "redis"
    folders = ("/var/lib/redis",)
    configure = f"""
cat >>/etc/redis/redis.conf <<END
bind 0.0.0.0
requirepass {PASSWORD}
appendonly yes
appendfsync always
END
systemctl restart redis-server
"""
    standby = "systemctl stop redis-server"
    command = f"holdfast protect redis-server --move-data --address {ADDRESS}"
    promise = "the answer to `HSET`"

    def write(self, address, number):
        expect(self.ask(_client(address), f"hset writes {number} {payload(number)}"), "1")

    def read(self, address, owner, promised):
        said = output([*_client(address), "hgetall", "writes"])
        if said[:1].isalpha():  # an error, such as LOADING
            raise NoAnswer(said.decode())
        return rows(said)


def _client(address: str) -> list[str]:
    return ["redis-cli", "-h", address, "-a", PASSWORD, "--no-auth-warning"]
