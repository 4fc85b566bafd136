"""Site steps and checks: the directories that an inventory lists under `steps`. See docs/guides/extend.md."""
