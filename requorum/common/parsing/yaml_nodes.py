"""Read YAML nodes, which keep their positions in the text. A node of the wrong kind counts as empty."""

import yaml


def pairs(node: yaml.Node | None) -> list[tuple[yaml.Node, yaml.Node]]:
    """Return the keys and values of a mapping as they are written. `<<` is not resolved."""
    return node.value if isinstance(node, yaml.MappingNode) else []


def named_values(node: yaml.Node | None) -> list[tuple[str, yaml.Node]]:
    return [(key.value, value) for key, value in pairs(node) if isinstance(key, yaml.ScalarNode)]


def items(node: yaml.Node | None) -> list[yaml.Node]:
    return list(node.value) if isinstance(node, yaml.SequenceNode) else []


def child(node: yaml.Node | None, *keys: str) -> yaml.Node | None:
    """Return the value below a path of keys; None if there is none. Of a repeated key, the last one counts."""
    for name in keys:
        node = dict(named_values(node)).get(name)
    return node


def is_null(node: yaml.Node) -> bool:
    return node.tag.endswith(":null")


def text_of(node: yaml.Node | None) -> str:
    return str(node.value) if isinstance(node, yaml.ScalarNode) and not is_null(node) else ""


def line_of(node: yaml.Node | None) -> int:
    """Return the line (from 1) on which a node begins; 1 if there is no node."""
    return node.start_mark.line + 1 if node else 1


def is_plain_string(value: str) -> bool:
    """Return whether YAML takes a text without quotes for a string, and not for a number or a boolean, say."""
    resolver = yaml.resolver.Resolver()
    return str(resolver.resolve(yaml.ScalarNode, value, (True, False))).endswith(":str")
