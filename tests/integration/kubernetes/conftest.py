"""These tests need ``etcd``, ``kube-apiserver`` and ``kubectl`` on the PATH: ``make kubernetes`` runs them."""

import os

collect_ignore_glob = [] if os.environ.get("PHLARE_KUBERNETES") else ["test_*.py"]
