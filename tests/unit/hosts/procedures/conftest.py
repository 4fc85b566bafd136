"""The fixture is imported once here. `pytest --fixtures` crashes if two files with equally long paths import one."""

from tests.unit.hosts.procedures.quota.full_members import examine as examine
