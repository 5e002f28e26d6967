"""What a rehearsal's clone takes over from its original, and which names it knows."""

from holdfast.kinds.container import clone_network, clones
from holdfast.kinds.container.models import PROJECT, Container

SUBNETS = {
    name: clone_network.subnet({"Driver": "bridge", "IPAM": {"Config": [{"Subnet": addresses}]}})
    for name, addresses in {
        "bridge": "172.17.0.0/16",
        "front": "10.1.0.0/24",
        "back": "10.2.0.0/24",
    }.items()
}


def original(name, networks, config=None, **host):
    described = {
        "Config": config or {},
        "HostConfig": host,
        "NetworkSettings": {"Networks": networks},
    }
    return clones.existing(Container(id="1f", name=f"/{name}", image="sha256:old"), described)


def names(one, *others):
    links = clone_network.links([one, *others], SUBNETS)
    lines = clone_network.hosts(links[one.name], one, links).splitlines()[2:]
    return {name: address for address, name in map(str.split, lines)}


def test_a_clone_has_the_image_of_its_original_and_no_way_to_the_node():
    config = {"Image": "shop:1", "Cmd": ["serve"], "Labels": {PROJECT: "shop", "traefik": "on"}}
    outward = {
        "PortBindings": {"80/tcp": [{"HostPort": "80"}]},
        "Binds": ["/srv:/srv"],
        "VolumesFrom": ["db"],
        "ContainerIDFile": "/run/web.id",
        "OfALaterEngine": True,
    }
    web = original("web", {}, config, LogConfig={"Type": "syslog"}, **outward)
    made = clones.clone(web, clones.common("7", "run.slice"), "holder", [])
    assert (made["Image"], made["Entrypoint"]) == ("sha256:old", ["serve"])
    assert made["Labels"][PROJECT] != "shop"
    assert "traefik" not in made["Labels"]
    assert not outward.keys() & made["HostConfig"]
    assert made["HostConfig"]["LogConfig"]["Type"] == "json-file"


def test_a_name_is_known_only_within_a_shared_network():
    web = original("web", {"front": {}}, ExtraHosts=["node:host-gateway"])
    api = original("api", {"front": {"IPAMConfig": {"IPv4Address": "10.1.0.2"}}, "back": {}})
    db = original("shop-db-1", {"back": {"Aliases": ["db"]}})
    assert names(web, api, db) == {"node": "10.1.0.1", "web": "10.1.0.3", "api": "10.1.0.2"}
    assert names(db, api, web) == {"shop-db-1": "10.2.0.2", "db": "10.2.0.2", "api": "10.2.0.3"}


def test_the_default_network_has_only_the_names_of_links():
    web = original("web", {"bridge": {}}, Links=["/db:/web/store"])
    others = original("db", {"bridge": {}}), original("cache", {"bridge": {}})
    assert names(web, *others) == {"store": "172.17.0.3"}
