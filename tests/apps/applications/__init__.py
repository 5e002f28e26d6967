"""The applications of `make apps`, one in each file."""

from tests.apps.applications.compose import Compose
from tests.apps.applications.mariadb import MariaDB
from tests.apps.applications.mosquitto import Mosquitto
from tests.apps.applications.nginx import Nginx
from tests.apps.applications.postfix import Postfix
from tests.apps.applications.postgresql import PostgreSQL
from tests.apps.applications.redis import Redis
from tests.apps.applications.samba import Samba

APPLICATIONS = {
    one.__name__.lower(): one
    for one in (PostgreSQL, MariaDB, Redis, Nginx, Samba, Postfix, Mosquitto, Compose)
}
