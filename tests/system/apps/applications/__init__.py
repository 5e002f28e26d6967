"""The applications of `make apps`, one in each file."""

from tests.system.apps.applications.apache import Apache
from tests.system.apps.applications.bind import Bind
from tests.system.apps.applications.compose import Compose
from tests.system.apps.applications.cups import Cups
from tests.system.apps.applications.mariadb import MariaDB
from tests.system.apps.applications.mosquitto import Mosquitto
from tests.system.apps.applications.nginx import Nginx
from tests.system.apps.applications.openldap import OpenLDAP
from tests.system.apps.applications.postfix import Postfix
from tests.system.apps.applications.postgresql import PostgreSQL
from tests.system.apps.applications.rabbitmq import RabbitMQ
from tests.system.apps.applications.redis import Redis
from tests.system.apps.applications.samba import Samba

APPLICATIONS = {
    one.__name__.lower(): one
    for one in (
        *(PostgreSQL, MariaDB, Redis, Nginx, Samba, Postfix, Mosquitto, Compose),
        *(RabbitMQ, OpenLDAP, Bind, Cups, Apache),
    )
}
