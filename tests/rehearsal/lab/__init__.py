"""The lab itself, its fakes and its witness."""
