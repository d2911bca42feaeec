"""An ext4 image on a loop device. It can be filled, and cut off as by a power failure."""

import contextlib
import errno
import os
import subprocess
import sys

from testbed.pace import polls

OWN_MOUNTS = "DATAPRISM_TEST_OWN_MOUNTS"


def use_own_mounts() -> None:
    """Starts the script again in a mount namespace, if that is allowed. Its mounts then end with it.

    Otherwise the namespace of another test could copy a mount, and keep it alive after it was unmounted.
    """
    unshare = ["unshare", "--mount"]
    if OWN_MOUNTS not in os.environ and subprocess.run([*unshare, "true"], capture_output=True).returncode == 0:
        os.execvpe(unshare[0], [*unshare, sys.executable, *sys.argv], os.environ | {OWN_MOUNTS: "1"})


class Disk:
    def __init__(self, folder, megabytes=512):
        self.image, self.mount_point = os.path.join(folder, "disk.img"), os.path.join(folder, "disk")
        self.ballast = os.path.join(self.mount_point, "ballast")
        os.makedirs(self.mount_point, exist_ok=True)
        with open(self.image, "wb") as handle:
            handle.truncate(megabytes << 20)
        subprocess.run(["mkfs.ext4", "-q", "-F", "-m", "0", self.image], check=True)

    def mount(self):
        return subprocess.run(["mount", "-o", "loop", self.image, self.mount_point], capture_output=True, text=True)

    def cut(self):
        # Without a flag the shutdown does not flush the journal either.
        subprocess.run(["xfs_io", "-x", "-c", "shutdown", self.mount_point], check=True, capture_output=True)

    def unmount(self):
        for _ in polls():
            if subprocess.run(["umount", self.mount_point], capture_output=True).returncode == 0:
                return
        raise OSError(f"{self.mount_point} cannot be unmounted")

    def fill(self):
        """Takes all room that is free now."""
        with open(self.ballast, "ab") as file:
            step = 64 << 20
            while step >= 1024:
                try:
                    os.posix_fallocate(file.fileno(), os.path.getsize(self.ballast), step)
                except OSError as error:
                    if error.errno != errno.ENOSPC:
                        raise
                    step //= 4

    def free(self):
        with contextlib.suppress(FileNotFoundError):
            os.remove(self.ballast)
