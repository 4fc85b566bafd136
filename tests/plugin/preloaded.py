"""Do once, in the server from which the runs are forked, what each run would otherwise repeat."""

from importlib import import_module

from requorum.common.imports import quick_imports

# Not xdist: it gives its workers the import path from the time of its own import.
MODULES = (
    "pytest",
    "requorum.api",
    "requorum.plugin.hooks",
    "requorum.plugin.activation",
    "requorum.plugin.controller",
    "requorum.plugin.fixtures",
    "requorum.audit.report.render",
    "allure_pytest.plugin",
    "testinfra.plugin",
    "pdb",
    "tests.plugin.command_line",
)

with quick_imports():
    for name in MODULES:
        import_module(name)
    import_module("requorum.audit.report.html").compile_templates()
