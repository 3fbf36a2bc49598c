"""What fills the disks of the cluster, and how fast: the sources of ``system.storage``, ``tags`` and ``disks``."""
