"""What etcd defines: settings, storage formats and versions. No I/O."""
