"""`EtcdConfig` works with any `ConfigSource`, shown with one that is not an environment file."""

from collections.abc import Mapping

from requorum.etcd.config.model import ConfigSource, EtcdConfig, Setting

MAIN, EXTRA = "/opt/etcd/flags", "/opt/etcd/extra-flags"
TEXTS = {
    MAIN: "--name=m0\n--data-dir=/srv/etcd/\n--initial-cluster=m0=https://a:2380,m1=https://b:2380\n",
    EXTRA: "--listen-client-urls=https://0.0.0.0:4001\n",
}


class FlagFiles(ConfigSource):
    """A fake source: two files with one `--flag=value` per line."""

    paths = (MAIN, EXTRA)

    def spell(self, setting: str) -> str:
        return f"--{setting}"

    def parse(self, texts: Mapping[str, str]) -> EtcdConfig:
        settings = {}
        for path in self.paths:
            for number, line in enumerate(texts[path].splitlines(), start=1):
                flag, _, value = line.partition("=")
                settings[flag.removeprefix("--")] = Setting(value, path, number)
        return EtcdConfig(self, texts, settings)

    def edit(self, texts: Mapping[str, str], settings: Mapping[str, str]) -> dict[str, str]:
        lines = {line.partition("=")[0]: line for line in texts[MAIN].splitlines()}
        lines |= {self.spell(name): f"{self.spell(name)}={value}" for name, value in settings.items()}
        return {**texts, MAIN: "".join(f"{line}\n" for line in lines.values())}


CONFIG = FlagFiles().parse(TEXTS)


def test_settings_are_read_by_flag_name() -> None:
    assert (CONFIG.name, CONFIG.wal_dir, CONFIG.client_ports) == ("m0", "/srv/etcd/member/wal", {4001})
    assert CONFIG.initial_cluster == (("m0", "https://a:2380"), ("m1", "https://b:2380"))


def test_messages_use_the_spelling_and_files_of_the_source() -> None:
    assert CONFIG.locate("listen-client-urls") == f"--listen-client-urls in {EXTRA}"
    assert CONFIG.locate("wal-dir") == f"--wal-dir in {MAIN}"
    assert (CONFIG.line_of("data-dir"), CONFIG.line_of("wal-dir")) == (2, 0)


def test_an_edit_goes_through_the_source() -> None:
    edited = CONFIG.edited({"initial-cluster": "m0=https://a:2380"})
    assert edited == "--name=m0\n--data-dir=/srv/etcd/\n--initial-cluster=m0=https://a:2380\n"
    assert CONFIG.source.parse({**TEXTS, CONFIG.path: edited}).initial_cluster == (("m0", "https://a:2380"),)
