"""Which keys bring a namespace back, and in which order. A rehearsal covers the values of a real API server."""

import pytest

from requorum.etcd.storage import kubernetes_namespaces as namespaces
from requorum.etcd.storage.kubernetes_objects import Owner, read_object
from requorum.etcd.storage.kubernetes_order import order_keys
from requorum.etcd.storage.protobuf import encode, encode_field
from tests.unit.etcd.stored_objects import ENCRYPTED, stored

Values = dict[str, bytes]


def select(old: Values, now: Values | None = None, root: str = "/registry/") -> namespaces.Selection:
    def needed(values: Values) -> dict[bytes, bytes]:
        keyed = {f"{root}{key}".encode(): value for key, value in values.items()}
        return {key: value for key, value in keyed.items() if namespaces.is_needed(key, ["shop"])}

    return namespaces.select_namespace("shop", needed({"namespaces/shop": stored(), **old}), needed(now or {}))


def written(selection: namespaces.Selection) -> list[str]:
    return [key.decode().split("/", 2)[2] for key in selection.keys]


@pytest.mark.parametrize("root", ["/registry/", "/kubernetes.io/"])
@pytest.mark.parametrize("value", [stored(), ENCRYPTED])
def test_only_the_keys_of_the_namespace_are_selected(root: str, value: bytes) -> None:
    ours = ["namespaces/shop", "secrets/shop/a", "services/specs/shop/a", "a.io/events/shop/a", "pods/shop/bare"]
    others = ["namespaces/shop2", "secrets/shop2/a", "secrets/b/shop", "clusterroles/shop", "a.io/tenants/shop"]
    others += ["a.io/shop/a", "a.io/shop/b/a", "services/specs/b/shop", "events/shop/a", ""]
    assert sorted(written(select(dict.fromkeys(ours + others, value), root=root))) == sorted(ours)


def test_owners_come_first_and_controllers_find_what_they_would_create() -> None:
    old = {
        "serviceaccounts/shop/default": stored(),
        "persistentvolumeclaims/shop/data": stored(),
        "z.io/policies/shop/p": ENCRYPTED,
        "configmaps/shop/c": stored("", "Policy/p"),
        "deployments/shop/a": stored("Deployment/a"),
        "replicasets/shop/a": stored("ReplicaSet/a", "Deployment/a"),
        "deployments/shop/b": stored("Deployment/b"),
        "configmaps/shop/both": stored("", "Deployment/a", "Deployment/b"),
        "secrets/shop/unknown-owner": ENCRYPTED,
        "namespaces/shop": stored(),
        "configmaps/shop/cycle": stored("ConfigMap/cycle", "ConfigMap/cycle"),
    }
    selection = select(dict(sorted(old.items())) | {"pods/shop/a": stored("", "ReplicaSet/a")})
    assert written(selection) == list(old)
    assert selection.left_out == {b"/registry/pods/shop/a": namespaces.CONTROLLED}
    assert [one.code for one in selection.warnings] == ["namespace-volume-data", "namespace-encrypted"]


@pytest.mark.parametrize(("uid", "orphans"), [("Tenant/t", 0), ("new", 2), ("", 2)])
def test_what_kubernetes_would_delete_again_is_left_out(uid: str, orphans: int) -> None:
    old = {
        "a.io/tenants/t": stored("Tenant/t"),
        "secrets/shop/ending": stored(is_ending=True),
        "deployments/shop/a": stored("Deployment/a", "Tenant/t"),
        "replicasets/shop/a": stored("", "Deployment/a"),
    }
    selection = select(old, {"a.io/tenants/t": stored(uid)} if uid else {})
    assert list(selection.left_out.values()) == [namespaces.TERMINATING] + [namespaces.ORPHAN] * orphans
    assert len(selection.keys) == 3 - orphans


@pytest.mark.parametrize(
    ("old", "now", "code"),
    [
        ({}, {"namespaces/shop": stored(is_ending=True)}, "namespace-terminating"),
        ({"namespaces/shop": stored(is_ending=True)}, {}, "namespace-was-terminating"),
        ({"namespaces/shop": stored("", "T/t"), "a.io/ts/t": stored("T/t")}, {}, "namespace-owner-gone"),
    ],
)
def test_a_namespace_that_would_not_stay_is_refused(old: Values, now: Values, code: str) -> None:
    selection = select(old, now)
    assert ([one.code for one in selection.refusals], selection.keys) == ([code], ())


@pytest.mark.parametrize(("ip", "port", "taken"), [("10.0.0.1", 0, "IP 10.0.0.1"), ("None", 30001, "port 30001")])
def test_a_service_never_takes_the_address_of_another(ip: str, port: int, taken: str) -> None:
    old = {
        "services/specs/shop/a": stored(kind="Service", clusterIP="10.0.0.1", ports=[{"nodePort": 30001}]),
        "services/specs/shop/headless": stored(kind="Service", clusterIP="None"),
    }
    selection = select(old, {"services/specs/b/b": stored(kind="Service", clusterIP=ip, ports=[{"nodePort": port}])})
    assert selection.left_out == {b"/registry/services/specs/shop/a": namespaces.TAKEN}
    [warning] = selection.warnings
    assert warning.code == "namespace-service-address"
    assert taken in warning.summary
    assert select(old, old).left_out == {}


def test_deleted_volumes_and_definitions_are_named() -> None:
    shared = {"persistentvolumes/v": stored(), "apiextensions.k8s.io/customresourcedefinitions/carts.a.io": stored()}
    claim = stored(kind="PersistentVolumeClaim", volumeName="v")
    old = {**shared, "persistentvolumeclaims/shop/a": claim, "a.io/carts/shop/a": stored()}
    volume, definition = select(old).warnings
    assert "no longer exists" in volume.summary
    assert definition.code == "namespace-definition-gone"
    [volume] = select(old, shared).warnings
    assert "no longer exists" not in volume.summary


def test_protobuf_is_decoded() -> None:
    metadata = encode_field(5, b"uid") + encode_field(13, encode(b"Cart", b"", b"c", b"owner", b"v1", 1))
    spec = encode(encode_field(5, 30001), b"", b"10.0.0.1")
    value = b"k8s\0" + encode(encode(b"v1", b"Service"), encode(metadata, spec))
    found = read_object(value)
    assert found is not None
    assert (found.uid, found.owners) == ("uid", (Owner("Cart", "c", "owner", True),))
    assert found.addresses == {"cluster IP 10.0.0.1", "node port 30001"}
    assert [read_object(one) for one in (value[:-1], b"[]", b'{"metadata": 1}', b"")] == [None] * 4


def test_an_owner_that_the_same_run_brings_back_counts_as_present() -> None:
    old = {b"/registry/namespaces/shop": stored("", "T/t"), b"/registry/a.io/ts/t": stored("T/t")}
    assert namespaces.select_namespace("shop", old, {}, (b"/registry/a.io/",)).keys == (b"/registry/namespaces/shop",)


def ordered(values: Values, *, is_collector_stopped: bool) -> list[str]:
    keyed = {f"/registry/{key}".encode(): value for key, value in sorted(values.items())}
    return written(namespaces.Selection(tuple(order_keys(keyed, is_collector_stopped=is_collector_stopped))))


@pytest.mark.parametrize("secret", [ENCRYPTED, stored("", "Database/db")], ids=["encrypted", "owned"])
def test_without_a_collector_data_and_dependents_come_first(secret: bytes) -> None:
    old = {
        "secrets/shop/password": secret,
        "persistentvolumeclaims/shop/data": stored("", "StatefulSet/db"),
        "statefulsets/shop/db": stored("StatefulSet/db", "Database/db"),
        "z.io/databases/shop/db": stored("Database/db", "Tenant/t"),
        "a.io/tenants/t": stored("Tenant/t"),
        "namespaces/shop": stored(),
        "persistentvolumes/disk": stored(),
    }
    found = ordered(old, is_collector_stopped=True)
    assert (set(found[:2]), found[2:]) == (set(list(old)[:2]), list(old)[2:])


def test_with_a_collector_owners_come_first_in_every_namespace() -> None:
    old = {"apiextensions.k8s.io/customresourcedefinitions/databases.z.io": stored()}
    for name in "ab":
        old[f"z.io/databases/{name}/db"] = stored(f"Database/db/{name}")
        old[f"secrets/{name}/password"] = stored("", f"Database/db/{name}")
    old["namespaces/a"] = stored()
    assert ordered(old, is_collector_stopped=False) == list(old)
