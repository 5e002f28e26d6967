"""nginx, and a PHP-FPM pool with a user of its own that stores uploads."""

import contextlib
import http.client
import json

from tests.support.debian import PHP
from tests.system.apps.applications.base import (
    ADDRESS,
    ANSWERS_WITHIN,
    READS_WITHIN,
    Application,
    NoAnswer,
    expect,
    output,
    payload,
)

UPLOADS = "/var/www/shop/uploads"


class Nginx(Application):
    title = "nginx with PHP"
    packages = ("nginx", f"php{PHP}-fpm")
    units = (f"php{PHP}-fpm", "nginx")
    user = "shop"
    folders = (UPLOADS,)
    configure = rf"""
adduser --system --group shop
install -d /var/www/shop
install -d -o shop -g shop /var/www/shop/uploads
cat >/var/www/shop/upload.php <<'END'
<?php
$path = __DIR__ . '/uploads/' . (int) $_POST['number'];
$stored = move_uploaded_file($_FILES['file']['tmp_name'], $path)
    && fsync(fopen($path, 'r+')) && fsync(fopen(dirname($path), 'r'));
echo $stored ? 'stored' : 'failed';
END
cat >/etc/php/{PHP}/fpm/pool.d/shop.conf <<END
[shop]
user = shop
group = shop
listen = /run/php/shop.sock
listen.owner = www-data
listen.group = www-data
pm = ondemand
pm.max_children = 4
END
cat >/etc/nginx/sites-available/shop <<END
server {{
    listen 80 default_server;
    root /var/www/shop;
    location /uploads/ {{ autoindex on; autoindex_format json; }}
    location = /upload.php {{
        include snippets/fastcgi-php.conf;
        fastcgi_pass unix:/run/php/shop.sock;
    }}
}}
END
rm /etc/nginx/sites-enabled/default
ln -s ../sites-available/shop /etc/nginx/sites-enabled/
systemctl restart php{PHP}-fpm nginx
"""
    standby = f"systemctl stop nginx php{PHP}-fpm"
    command = (
        f"holdfast protect nginx --with php{PHP}-fpm --move-data --data {UPLOADS}"
        f" --address {ADDRESS}"
    )
    promise = "the answer of a script that has called `fsync` on the upload"
    pause = 0.2

    def write(self, address, number):
        form = ["-F", f"number={number}", "-F", "file=@-"]
        curl = ["curl", "-fsS", "--noproxy", "*", *form, f"http://{address}/upload.php"]
        expect(output(curl, ANSWERS_WITHIN, payload(number).encode()).decode(), "stored")

    def read(self, address, owner, promised):
        with contextlib.closing(http.client.HTTPConnection(address, timeout=READS_WITHIN)) as web:

            def get(name: str) -> str:
                web.request("GET", f"/uploads/{name}")
                answer = web.getresponse()
                if answer.status != 200:
                    raise NoAnswer(f"/uploads/{name}: {answer.status} {answer.reason}")
                return answer.read().decode()

            listed = {int(one["name"]) for one in json.loads(get(""))}
            return {number: get(str(number)) for number in listed & promised}
