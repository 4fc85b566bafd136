"""The revision bump after a forced start, which makes clients refresh their caches. See docs/design/revision-bump.md."""
