#!/usr/bin/env python3
"""The seconds from `kill -9` of one of three nodes until a view has a new row: bench/kills.py KILLS BINARY…

Every second kill is that of the coordinator.
"""

import os
import random
import statistics
import sys

from testbed.live import Live
from testbed.restarts import kills

for binary in sys.argv[2:] or sys.exit(__doc__):
    os.environ["DATAPRISM"] = binary
    with Live("kills", 3, seed=1) as live:
        live.push(count=1, reader=False)
        for what, seconds in zip(("new owners", "a new row"), kills(live, int(sys.argv[1]), random.Random(1)), strict=True):
            print(f"{binary}: {what} after {statistics.median(seconds):.2f} s ({seconds[0]:.2f} to {seconds[-1]:.2f})", flush=True)
        live.finish("after the kills")
