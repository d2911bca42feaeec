"""Hosts in network namespaces, with the harness as their router.

Packets of a disturbed link take a detour through a TUN device, where they are counted and then dropped or delayed.
That needs neither a firewall nor netem, which many kernels lack. Clients always reach all hosts.
"""

import contextlib
import fcntl
import heapq
import os
import select
import struct
import subprocess
import threading
import time
from pathlib import Path

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000
DETOUR = 100
# Where all hosts reach the harness.
ROUTER = "10.78.0.1"


def ip(*commands, inside=list):
    subprocess.run(inside(["ip", "-batch", "-"]), input="\n".join(commands), text=True, check=True, capture_output=True)


class Loopback:
    """The host of everything if there are no namespaces."""

    address = "127.0.0.1"
    inside = list


class Host:
    def __init__(self, number):
        self.link, self.address, router = f"host{number}", f"10.78.{number}.2", f"10.78.{number}.1"
        # It holds the namespace until the harness ends.
        self.holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; read -r _"],
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.holder.stdout.readline()
        ip(f"link add {self.link} type veth peer name eth0 netns {self.holder.pid}",
           f"addr add {router}/24 dev {self.link}", f"link set {self.link} up")
        ip(f"addr add {self.address}/24 dev eth0", "link set eth0 up", "link set lo up",
           f"route add 10.78.0.0/16 via {router}", inside=self.inside)

    def inside(self, command):
        return ["nsenter", f"--net=/proc/{self.holder.pid}/ns/net", *command]


class Network:
    """Make it only in a network namespace of the harness's own."""

    def __init__(self):
        self.hosts, self.packets, self.fate = [], 0, lambda: 0
        ip("link set lo up")
        for name, value in (("ip_forward", "1"), ("conf/all/rp_filter", "0"), ("conf/default/rp_filter", "0")):
            Path("/proc/sys/net/ipv4", name).write_text(value)
        self.device = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(self.device, TUNSETIFF, struct.pack("16sH22x", b"detour", IFF_TUN | IFF_NO_PI))
        ip(f"addr add {ROUTER}/32 dev detour", "link set detour up", f"route add default dev detour table {DETOUR}",
           f"rule list table {DETOUR}")  # fails on a kernel without rules
        threading.Thread(target=self.forward, daemon=True).start()

    def host(self):
        self.hosts.append(Host(len(self.hosts) + 1))
        return self.hosts[-1]

    @contextlib.contextmanager
    def disturbed(self, links, fate):
        """`links` are pairs of sender and receiver. `fate()` is a packet's delay in seconds, or None if it is lost."""
        rules = [f"iif {sender.link} to {receiver.address} table {DETOUR}" for sender, receiver in links]
        self.packets, self.fate = 0, fate
        ip(*(f"rule add {rule}" for rule in rules))
        yield
        ip(*(f"rule del {rule}" for rule in rules))

    def forward(self):
        waiting = []
        while True:
            seconds = max(0, waiting[0][0] - time.monotonic()) if waiting else None
            if select.select([self.device], [], [], seconds)[0]:
                packet, delay = os.read(self.device, 65536), self.fate()
                # The kernel's own IPv6 packets are no effect of a fault.
                self.packets += delay != 0 and packet[0] >> 4 == 4
                if delay is not None:
                    heapq.heappush(waiting, (time.monotonic() + delay, packet))
            while waiting and waiting[0][0] <= time.monotonic():
                os.write(self.device, heapq.heappop(waiting)[1])
