"""What etcd itself defines: its files, settings, API, certificates and versions.

`config` reads and edits settings in any file that can hold them, such as a unit or a manifest. Nothing here does I/O.
"""
