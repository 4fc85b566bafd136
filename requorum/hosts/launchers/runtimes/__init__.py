"""Stop, fence, start and force etcd. There is one runtime for each way to run it. No I/O."""
