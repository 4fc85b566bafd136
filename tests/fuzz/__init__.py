"""Fuzzing of the readers of etcd's files.

Each target starts from `seeds`. A mutation changes bytes, a sector, a record or a protobuf field.

An input fails if it causes an undocumented exception, or takes more than 5 s or 500 MB. In addition, the fast decoders
must agree with the general parser, and a rescue must write a readable snapshot with the announced revision and number
of keys. Failing inputs are saved in reports/fuzz/TARGET/findings/, and the next run tries them again.

Inputs have one WAL segment and at most 32 KiB. tests/unit/etcd/test_malformed.py has larger cases.
"""
