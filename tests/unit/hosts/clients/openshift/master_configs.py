"""The configuration of an OpenShift master."""

from tests.unit.builders import name

URLS = {name(n): f"https://10.0.0.{10 + n}:2379" for n in range(3)}


def config(*order: int, by: str = "name") -> str:
    """Return a master-config.yaml that lists these hosts in this order."""
    lines = [f"  - https://{name(n) if by == 'name' else f'10.0.0.{10 + n}'}:2379  # host {n}\n" for n in order]
    return f"# mine\netcdClientInfo:\n  urls:\n{''.join(lines)}kind: MasterConfig\n"
