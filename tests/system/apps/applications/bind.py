"""BIND, which listens on each address by itself, with a dynamic zone."""

import re

from tests.system.apps.applications.base import (
    ADDRESS,
    ANSWERS_WITHIN,
    Application,
    output,
    payload,
)


class Bind(Application):
    title = "BIND"
    packages = ("bind9",)
    units = ("named",)
    user = "bind"
    folders = ("/var/lib/bind",)
    configure = """
cat >>/etc/bind/named.conf.local <<END
zone "shop.test" {
    type primary;
    file "/var/lib/bind/shop.zone";
    allow-update { localnets; };
    allow-transfer { localnets; };
};
END
"""
    populate = """
printf '%s\\n' '$TTL 60' '@ SOA ns root 1 60 60 600 60' '@ NS ns' 'ns A 192.0.2.1' \\
    >/var/lib/bind/shop.zone
systemctl restart named
"""
    standby = "systemctl stop named"
    command = f"holdfast protect named --move-data --address {ADDRESS}"
    promise = "a dynamic update that is answered without an error"
    pause = 0.3

    def write(self, address, number):
        text = payload(number)
        update = f"add n{number}.shop.test 60 TXT {text[:128]} {text[128:]}"
        script = f"server {address}\nzone shop.test\n{update}\nsend\n"
        output(["nsupdate", "-v"], ANSWERS_WITHIN, script.encode())

    def read(self, address, owner, promised):
        zone = output(["dig", f"@{address}", "shop.test", "AXFR"]).decode()
        records = re.findall(r'(?m)^n(\d+)\..*"(\w+)" "(\w+)"', zone)
        return {int(number): first + second for number, first, second in records}
