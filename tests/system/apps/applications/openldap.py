"""OpenLDAP, whose live configuration below /etc gets a schema after `protect`."""

import re

from tests.system.apps.applications.base import (
    ADDRESS,
    ANSWERS_WITHIN,
    PASSWORD,
    Application,
    output,
    payload,
)

BASE = "dc=nodomain"


class OpenLDAP(Application):
    title = "OpenLDAP"
    packages = ("slapd", "ldap-utils")
    units = ("slapd",)
    user = "openldap"
    folders = ("/var/lib/ldap", "/etc/ldap/slapd.d")
    configure = "systemctl start slapd"
    populate = f"""
ldapmodify -Y EXTERNAL -H ldapi:/// <<END
dn: olcDatabase={{1}}mdb,cn=config
replace: olcRootPW
olcRootPW: {PASSWORD}
END
"""
    standby = "systemctl stop slapd"
    command = f"holdfast protect slapd --move-data --address {ADDRESS}"
    promise = "an added entry; after `protect`, of a schema that is added then"
    pause = 0.2
    _class = "device"

    def once_protected(self, owner):
        owner.run("ldapadd -Y EXTERNAL -H ldapi:/// -f /etc/ldap/schema/misc.ldif")
        self._class = "device\nobjectClass: inetLocalMailRecipient\nmailHost: mail"

    def write(self, address, number):
        entry = (
            f"dn: cn={number},{BASE}\nobjectClass: {self._class}\ndescription: {payload(number)}\n"
        )
        output(["ldapadd", *_login(address)], ANSWERS_WITHIN, entry.encode())

    def read(self, address, owner, promised):
        search = ["-LLL", "-o", "ldif-wrap=no", "-b", BASE, "(objectClass=device)", "description"]
        found = output(["ldapsearch", *_login(address), *search]).decode()
        return {int(n): text for n, text in re.findall(r"cn=(\d+),.*\ndescription: (\w+)", found)}


def _login(address):
    return ["-x", "-H", f"ldap://{address}", "-D", f"cn=admin,{BASE}", "-w", PASSWORD]
