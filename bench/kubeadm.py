"""`python bench/kubeadm.py`: compare the recovery of a kubeadm cluster with the plain commands. See `--help`."""

import sys
from pathlib import Path

if __name__ == "__main__":
    sys.path[0] = str(Path(__file__).resolve().parents[1])  # a script has only its own directory on the path
    from bench.kubeadm_command import main

    sys.exit(main(sys.argv[1:]))
