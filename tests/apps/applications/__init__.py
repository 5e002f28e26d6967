"""The applications of `make apps`, one in each file."""

from tests.apps.applications.apache import Apache
from tests.apps.applications.bind import Bind
from tests.apps.applications.compose import Compose
from tests.apps.applications.cups import Cups
from tests.apps.applications.mariadb import MariaDB
from tests.apps.applications.mosquitto import Mosquitto
from tests.apps.applications.nginx import Nginx
from tests.apps.applications.openldap import OpenLDAP
from tests.apps.applications.postfix import Postfix
from tests.apps.applications.postgresql import PostgreSQL
from tests.apps.applications.rabbitmq import RabbitMQ
from tests.apps.applications.redis import Redis
from tests.apps.applications.samba import Samba

APPLICATIONS = {
    one.__name__.lower(): one
    for one in (
        *(PostgreSQL, MariaDB, Redis, Nginx, Samba, Postfix, Mosquitto, Compose),
        *(RabbitMQ, OpenLDAP, Bind, Cups, Apache),
    )
}
